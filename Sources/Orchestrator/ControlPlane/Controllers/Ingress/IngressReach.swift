import IngressRules
import KubeAPI
import NodeNetwork
import Primitives

/// Computes the node addresses at which requests reach the built-in Ingress. Pure.
///
/// The kernel forwards a packet to a host port or a Service before any socket sees it. So the LoadBalancer of a second
/// ingress controller takes ports 80 and 443, while `martlet ingress` goes on listening there and notices nothing. An
/// Ingress's status leaves out an address where all its ports are taken, and marks the taken port if only one of two is
/// taken.
///
/// A `hostNetwork` pod, or another program, competes for the socket instead. Each node records whether
/// `martlet ingress` got the socket.
struct IngressReach: Equatable {
  /// A Service or a pod that takes or wants a port. An unknown program is represented by its Node.
  struct Holder: Equatable {
    /// Its kind and identity, which is all that an event needs.
    let object: Value
    let port: Int

    fileprivate init(_ view: some ObjectView, kind: String, port: Int) {
      let metadata: Value = ["namespace": Value(view.namespace), "name": Value(view.name), "uid": Value(view.uid)]
      object = ["apiVersion": "v1", "kind": Value(kind), "metadata": metadata]
      self.port = port
    }

    var name: String {
      let view = AnyObjectView(object)
      return object["kind"] == "Node" ? "A program on node \(view.name)" : "\(object["kind"].string ?? "") \(view.key)"
    }
  }

  /// The status and the problems of one Ingress.
  struct Outcome: Equatable {
    /// `status.loadBalancer.ingress`.
    var status: Value = []
    var problems: [IngressProblem] = []
    /// The holder that each `portTaken` problem names.
    var holders: [Holder] = []
    /// The `hostNetwork` pods that can't listen because the Ingress does.
    var blocked: [Holder] = []
  }

  /// A ready node's address, and who takes which of its ports.
  private struct Entrance {
    let address: String
    let ports: IngressPorts
    var holders: [Int: Holder] = [:]
  }

  private let plain: Outcome
  private let secure: Outcome

  /// - Parameters:
  ///   - services: returns the Services with the given port in their `outsidePorts`, in a fixed order.
  ///   - pods: returns the pods with the given port in their `declaredPorts`, in a fixed order.
  ///   - listeners: returns the pods with the given socket in their `sockets`, in a fixed order.
  init(
    nodes all: [Value], services: (String) -> [Value], pods: (String) -> [Value],
    listeners: (String) -> [Value] = { _ in [] }
  ) {
    func listening(on port: Int, of node: Value) -> [Holder] {
      listeners("\(NodeView(node).name):\(port)").map { Holder(PodView($0), kind: "Pod", port: port) }
    }
    let blocked: [Holder] = all.flatMap { node in
      IngressPorts(node: node).states.filter { $0.value == .held }.keys.sorted().flatMap { listening(on: $0, of: node) }
    }
    let nodes: [Value] = Self.withoutDownControllers(all)
    var entrances: [String: Entrance] = [:]
    var rivals: [Int: (services: [ServiceView], podsByNode: [String: [PodView]])] = [:]
    for (node, address) in nodes.flatMap({ node in NodeView(node).clientAddresses.map { (node, $0) } }) {
      var entrance = Entrance(address: address, ports: IngressPorts(node: node))
      for port in [entrance.ports.http, entrance.ports.https] where port != 0 {
        let text = "\(port)/TCP"
        let found =
          rivals[port]
          ?? (services(text).map(ServiceView.init), Dictionary(grouping: pods(text).map(PodView.init), by: \.nodeName))
        rivals[port] = found
        let pod = found.podsByNode[NodeView(node).name]?.first { $0.takes(text, at: address) }
        let service = found.services.first { Self.takes($0, port, on: NodeView(node).name, at: address) }
        entrance.holders[port] =
          pod.map { Holder($0, kind: "Pod", port: port) } ?? service.map { Holder($0, kind: "Service", port: port) }
        if entrance.holders[port] == nil, entrance.ports.states[port] == .failed {
          entrance.holders[port] =
            listening(on: port, of: node).first ?? Holder(NodeView(node), kind: "Node", port: port)
        }
      }
      entrances[address] = entrance
    }
    let sorted = entrances.values.sorted {
      (IPAddress.isV4($0.address) ? 0 : 1, $0.address) < (IPAddress.isV4($1.address) ? 0 : 1, $1.address)
    }
    plain = Self.withVirtualIP(Self.outcome(sorted, blocked) { [$0.http == 0 ? $0.https : $0.http] }, of: nodes)
    secure = Self.withVirtualIP(Self.outcome(sorted, blocked) { [$0.http, $0.https] }, of: nodes)
  }

  /// If no controller runs, all nodes stay: resolvers would remember a deleted DNS record beyond the outage.
  private static func withoutDownControllers(_ nodes: [Value]) -> [Value] {
    let others: [Value] = nodes.filter { !IngressPorts(node: $0).isDown }
    let isServed: Bool = others.contains { node in
      let ports: IngressPorts = IngressPorts(node: node)
      return (ports.http != 0 || ports.https != 0) && !NodeView(node).clientAddresses.isEmpty
    }
    return isServed ? others : nodes
  }

  private static func withVirtualIP(_ outcome: Outcome, of nodes: [Value]) -> Outcome {
    let entries: [Value] = outcome.status.elements
    let holders: [NodeView] = nodes.map(NodeView.init).filter { node in
      VirtualIP.of(node) != nil && node.clientAddresses.contains { entries.contains(["ip": Value($0)]) }
    }
    if holders.isEmpty { return outcome }
    var outcome: Outcome = outcome
    outcome.status = .array(
      VirtualIP.replacing(entries.compactMap { $0["ip"].string }, of: holders).map { address in
        entries.first { $0["ip"].string == address } ?? ["ip": Value(address)]
      })
    return outcome
  }

  func outcome(for ingress: IngressView) -> Outcome { ingress.object["spec"]["tls"].isEmpty ? plain : secure }

  /// The ports, as `80/TCP`, that a Service may have at a node's address.
  static func outsidePorts(of service: Value) -> [String] {
    let spec = service["spec"]
    let isOutside = spec["type"] == "LoadBalancer" || !spec["externalIPs"].isEmpty
    return (isOutside ? LoadBalancerPlan.ports(AnyObjectView(service)) : [])
      + LoadBalancerPlan.ports(AnyObjectView(service), "nodePort")
  }

  /// The TCP ports, as `node:80`, that a `hostNetwork` pod declares.
  static func sockets(of object: Value) -> [String] {
    guard object["spec"]["hostNetwork"] == true, case let pod = PodView(object), !pod.isFinished else { return [] }
    return pod.hostPorts.filter { $0.protocol == "TCP" }.map { "\(pod.nodeName):\($0.port)" }
  }

  /// Whether the Service intercepts this port at this address. Mirrors `RuleSet.compile`, which generates the rules.
  private static func takes(_ service: ServiceView, _ port: Int, on node: String, at address: String) -> Bool {
    guard ServiceEndpoints.families(service).contains(IPAddress.isV4(address) ? "IPv4" : "IPv6") else { return false }
    let (view, text) = (AnyObjectView(service.object), "\(port)/TCP")
    if LoadBalancerPlan.ports(view, "nodePort").contains(text) { return true }
    guard LoadBalancerPlan.ports(view).contains(text) else { return false }
    if service.object["spec"]["externalIPs"].strings.contains(address),
      view.condition(ExternalIPPlan.conditionType) == nil
        || LoadBalancerPlan.grantedWords(view, ExternalIPPlan.conditionType).isSuperset(of: [text, address])
    {
      return true
    }
    guard service.type == "LoadBalancer" else { return false }
    if let grant = ServiceGrant(of: service.object), !grant.words.isEmpty {
      // Behind a virtual IP the status lists no nodes. With a local policy it lists those that have an endpoint.
      let hasEndpoint = service.object["spec"]["externalTrafficPolicy"] != "Local" || grant.words.contains(address)
      return hasEndpoint && grant.opens(text, on: node, at: address)
    }
    return service.object["status"]["loadBalancer"]["ingress"].elements.contains {
      $0["ip"].string == address && $0["ipMode"] != "Proxy"
    }
  }

  /// - Parameter needed: the ports of a node at which the Ingress is meant to be reached.
  private static func outcome(_ entrances: [Entrance], _ blocked: [Holder], needed: (IngressPorts) -> [Int]) -> Outcome
  {
    var outcome = Outcome(blocked: blocked)
    if let pod = blocked.first { outcome.problems.append(.portWanted(pod.port, pod: pod.name)) }
    var taken: [Int: (first: Holder, count: Int)] = [:]
    for entrance in entrances {
      let ports = needed(entrance.ports).filter { $0 != 0 }
      let holders = ports.compactMap { entrance.holders[$0] }
      for holder in holders { taken[holder.port, default: (holder, 0)].count += 1 }
      guard holders.count < ports.count else { continue }
      var entry: Value = ["ip": Value(entrance.address)]
      for port in ports where !holders.isEmpty {
        var status: Value = ["port": Value(port), "protocol": "TCP"]
        if entrance.holders[port] != nil { status["error"] = "martlet.io/PortTaken" }
        entry["ports"].append(status)
      }
      outcome.status.append(entry)
    }
    for (port, (holder, count)) in taken.sorted(by: { $0.key < $1.key }) {
      outcome.problems.append(.portTaken(port, holder: holder.name, addresses: count, of: entrances.count))
      outcome.holders.append(holder)
    }
    return outcome
  }
}
