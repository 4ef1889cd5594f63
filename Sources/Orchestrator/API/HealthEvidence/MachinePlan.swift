import KubeAPI

/// An API server's answer to a ``MachineRecord``: what the machine is to try. A worker may not read all that this
/// follows from.
public struct MachinePlan: Sendable, Equatable {
  public struct Server: Sendable, Equatable {
    public var host: String
    public var port: Int
    /// The machine that supervises it; nil if none reports for it.
    public var machine: String?

    public init(host: String, port: Int, machine: String?) {
      (self.host, self.port, self.machine) = (host, port, machine)
    }
  }

  /// Another node, which this one tries from outside.
  public struct Peer: Sendable, Equatable {
    public var name: String
    public var address: String
    /// The ports of its agent and its Ingress.
    public var ports: [Int]
    /// Some of its pods, as ``Node/pods`` has them.
    public var pods: [String]

    public init(name: String, address: String, ports: [Int], pods: [String]) {
      (self.name, self.address, self.ports, self.pods) = (name, address, ports, pods)
    }
  }

  /// A TCP port of a ready pod to which a Service sends requests.
  public struct Endpoint: Sendable, Hashable {
    public var address: String
    public var port: Int
    /// The pod's UID, since a later pod may get the same address.
    public var pod: String

    public init(address: String, port: Int, pod: String) { (self.address, self.port, self.pod) = (address, port, pod) }

    public var place: String { "\(pod) \(port)" }
  }

  /// One of the machine's own nodes, if it is ready.
  public struct Node: Sendable, Equatable {
    public var name: String
    /// What the node's pods have in their resolv.conf, unless a flag of its agent says otherwise.
    public var nameServer: String?
    /// The ports that its Ingress holds at all addresses.
    public var ingressPorts: [Int] = []
    /// The addresses of a few of its pods that no network policy guards.
    public var pods: [String] = []
    public var peers: [Peer] = []
    public var endpoints: [Endpoint] = []

    public init(name: String) { self.name = name }
  }

  /// The API servers that are running.
  public var servers: [Server] = []
  public var nodes: [Node] = []
  /// The TCP ports of the LoadBalancers that have a ready pod, and that every node serves to everybody.
  public var balancerPorts: [Int] = []
  /// The ports of a control-plane machine that other machines try, and none reaches. Its own checks can't see that.
  public var unreachedPorts: Set<Int> = []
  /// Why the API server loses audit events. Sent only to its own machine, whose record reaches all servers.
  public var auditProblem: String?

  public init() {}

  public init(_ value: Value) {
    servers = value["servers"].elements.map {
      Server(host: $0["host"].string ?? "", port: $0["port"].int ?? 0, machine: $0["machine"].string)
    }
    balancerPorts = value["balancerPorts"].elements.compactMap(\.int)
    unreachedPorts = Set(value["unreachedPorts"].elements.compactMap(\.int))
    auditProblem = value["auditProblem"].string
    nodes = value["nodes"].elements.map { item in
      var node: Node = Node(name: item["name"].string ?? "")
      (node.nameServer, node.ingressPorts) = (
        item["nameServer"].string, item["ingressPorts"].elements.compactMap(\.int)
      )
      node.pods = item["pods"].strings
      node.peers = item["peers"].elements.map { peer in
        Peer(
          name: peer["name"].string ?? "", address: peer["address"].string ?? "",
          ports: peer["ports"].elements.compactMap(\.int), pods: peer["pods"].strings)
      }
      node.endpoints = item["endpoints"].elements.map {
        Endpoint(address: $0["address"].string ?? "", port: $0["port"].int ?? 0, pod: $0["pod"].string ?? "")
      }
      return node
    }
  }

  public var value: Value {
    let items: [Value] = nodes.map { node in
      let peers: [Value] = node.peers.map { peer in
        [
          "name": Value(peer.name), "address": Value(peer.address), "ports": .array(peer.ports.map { Value($0) }),
          "pods": Value(peer.pods),
        ]
      }
      let endpoints: [Value] = node.endpoints.map {
        ["address": Value($0.address), "port": Value($0.port), "pod": Value($0.pod)]
      }
      return [
        "name": Value(node.name), "nameServer": Value(node.nameServer), "peers": .array(peers),
        "ingressPorts": .array(node.ingressPorts.map { Value($0) }), "endpoints": .array(endpoints),
        "pods": Value(node.pods),
      ]
    }
    let places: [Value] = servers.map {
      ["host": Value($0.host), "port": Value($0.port), "machine": Value($0.machine)]
    }
    return [
      "servers": .array(places), "nodes": .array(items), "balancerPorts": .array(balancerPorts.map { Value($0) }),
      "unreachedPorts": .array(unreachedPorts.sorted().map { Value($0) }), "auditProblem": Value(auditProblem),
    ]
  }
}
