import KubeAPI
import Netfilter
import NodeNetwork
import Primitives

/// What a node does with packets to services: every service port, and where its packets go.
///
/// Pure data, compiled from Services and EndpointSlices (``compile(services:slices:for:)``), printed as
/// nftables commands by ``NftScript``, and compared, so that a change of one service touches nothing of
/// another.
public struct RuleSet: Equatable, Sendable {
  /// By ``ServicePort/id``.
  public var ports: [String: ServicePort] = [:]
  /// Where services' addresses come from, as `10.96.0.0/12`; none is part of another. Empty: nothing is known.
  public private(set) var serviceNetworks: [String] = []
  /// The ranges that are left out of `serviceNetworks`, because this node or its pods have addresses in them.
  private(set) var conflictingNetworks: [String] = []

  public init() {}

  /// - Parameters:
  ///   - blocks: ServiceCIDR objects, which may overlap. The kernel's sets of networks may not.
  ///   - node: this node's object. A range that covers the node or its pods is left out: dropping the range's unused
  ///     addresses would cut the node off, also from the news that the range was deleted.
  public init(_ ports: some Sequence<ServicePort>, blocks: [Value] = [], node: Value = .null) {
    for port in ports { self.ports[port.id] = port }
    // A ClusterIP stays with its Service, whichever other Service names it as an external address.
    let exposed = self.ports.filter { !$0.value.externalAddresses.isEmpty }
    let clusterIPs: Set<String> = exposed.isEmpty ? [] : Set(self.ports.values.lazy.flatMap(\.clusterAddresses))
    for id in exposed.keys { self.ports[id]?.externalAddresses.removeAll(where: clusterIPs.contains) }
    let networks = blocks.flatMap { $0["spec"]["cidrs"].strings }.compactMap { CIDR($0)?.masked }
      .sorted { $0.prefixLength < $1.prefixLength }
    let own: [IPAddress] = node["status"]["addresses"].elements.compactMap { IPAddress($0["address"].string ?? "") }
    let pods: [CIDR] = node["spec"]["podCIDRs"].strings.compactMap { CIDR($0) }
    var widest: [CIDR] = []
    for network in networks {
      if own.contains(where: { network.contains($0) }) || pods.contains(where: network.overlaps) {
        conflictingNetworks.append(network.description)
      } else if !widest.contains(where: { $0.contains(network) }) {
        widest.append(network)
      }
    }
    serviceNetworks = widest.map(\.description).sorted()
  }

  var hasV6: Bool {
    serviceNetworks.contains { IPFamily(of: $0) == .v6 } || ports.values.contains { $0.family == .v6 }
  }

  /// The part that goes into one family's table.
  func only(_ family: IPFamily) -> RuleSet {
    if family == .v4, !hasV6 { return self }
    var part = RuleSet()
    part.ports = ports.filter { $0.value.family == family }
    part.serviceNetworks = serviceNetworks.filter { IPFamily(of: $0) == family }
    return part
  }
}

/// One port of one service, in one family: a dual-stack service has each port twice.
public struct ServicePort: Equatable, Sendable {
  public enum Transport: String, Sendable {
    case tcp, udp, sctp
  }

  /// An address and port that packets are sent to.
  public struct Target: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var address: String
    public var port: Int
    public var description: String { IPFamily(of: address) == .v6 ? "[\(address)]:\(port)" : "\(address):\(port)" }
    public static func < (a: Self, b: Self) -> Bool { (a.address, a.port) < (b.address, b.port) }
  }

  /// `namespace/name:port`, for people.
  public var name: String
  public var transport: Transport
  public var port: Int
  /// The addresses inside of the cluster.
  public var clusterAddresses: [String]
  /// Addresses by which it is known outside: external ones and those of a load balancer.
  public var externalAddresses: [String]
  /// A port of every node; nil without one.
  public var nodePort: Int?
  /// Where packets from inside go, in order.
  public var targets: [Target]
  /// Where packets from outside go; differs where only this node's pods are to have them.
  public var externalTargets: [Target]
  /// Where packets from inside to an outside address go, if not to `targets`: that only this node's pods are to have
  /// either kind doesn't concern them. Source: Kubernetes, "Virtual IPs and Service Proxies", traffic policies.
  public var insiderTargets: [Target]?
  /// Everybody else who serves: on other nodes, in other zones, or about to end.
  public var others: [Target] = []
  /// Whether packets from outside keep their source address, since they only go to this node's pods.
  public var keepsSource: Bool
  /// How long a client stays with its target, in seconds; nil for no time at all.
  public var affinitySeconds: Int64?
  /// Addresses of a load balancer that only some clients may use.
  public var guardedAddresses: [String] = []
  /// The networks of those clients.
  public var clientNetworks: [String] = []
  /// Whether only those clients may use the node port, too.
  public var guardsNodePort: Bool = false
  /// Endpoints on unreachable nodes, whose connections are to be cut. Empty unless another endpoint serves.
  public var lost: Set<Target> = []
  /// Of all its addresses and targets.
  public var family: IPFamily = .v4
  /// Whether a CNI plug-in connects the pods behind it. The plug-in's addresses may lie outside the cluster CIDR, so a
  /// client from there may be a pod too, whose address network policies must see.
  var hasPluginPods: Bool = false

  /// All that packets may be led to.
  var reachable: Set<Target> { Set(targets + externalTargets + (insiderTargets ?? [])) }
  /// All that serve, whether new packets are led to them from here or not.
  var serving: Set<Target> { reachable.union(others) }

  /// Names the port's chain; stable as long as the service has that port.
  public var id: String {
    // FNV-1a: the names must be the same in every process.
    var hash: UInt64 = 0xCBF2_9CE4_8422_2325
    for byte in "\(name)/\(transport.rawValue)/\(port)\(family == .v6 ? "/6" : "")".utf8 {
      hash = (hash ^ UInt64(byte)) &* 0x100_0000_01B3
    }
    let text = String(hash, radix: 16)
    return String(repeating: "0", count: 16 - text.count) + text
  }
}

/// Where the rules are for: services may want traffic to stay on its node, or near it.
public struct NodePlace: Equatable, Sendable {
  /// The node's name.
  public var name: String
  /// Its label `topology.kubernetes.io/zone`.
  public var zone: String?
  /// The machine's addresses at which the built-in load balancer answers.
  public var addresses: [String] = []
  /// Ports that stay the machine's own, whichever service asks for them, as `22/TCP`.
  public var reservedPorts: Set<String> = []
  /// The port of VXLAN. No service gets it at any address: packets to the other nodes pass this node's rules too.
  var tunnelPort: String?
  /// The addresses at which pods reach this node and its name server.
  var gateways: [String] = []
  /// The Node's internal addresses.
  var nodeIPs: [IPAddress] = []
  var usesCNI: Bool = false
  var unreachable: UnreachableNodes = UnreachableNodes()

  static let loopback = "127.0.0.1"

  public init(name: String, zone: String? = nil) {
    self.name = name
    self.zone = zone
  }

  /// - Parameters:
  ///   - node: the Node object; null while there is none.
  ///   - machine: the addresses of all interfaces.
  init(name: String, node: Value, machine: [IPAddress], servesLoopback: Bool, reservedPorts: Set<String>) {
    self.init(name: name, zone: node["metadata"]["labels"]["topology.kubernetes.io/zone"].string)
    self.reservedPorts = reservedPorts.union(MachinePorts.all(of: node))
    nodeIPs = node["status"]["addresses"].elements.filter { $0["type"] == "InternalIP" }
      .compactMap { IPAddress($0["address"].string ?? "") }
    usesCNI = NameServerLink.address(of: node) != nil
    tunnelPort = MachinePorts.tunnel(of: node)
    // A service on port 53 must take neither the pods' name server nor the machine's resolver.
    let gateways = CIDR.allAssigned(to: node).map(\.gateway) + [NameServerLink.address(of: node)].compactMap { $0 }
    self.gateways = gateways.map(\.description)
    addresses = Set(machine.filter { !$0.isLoopback && !gateways.contains($0) }).sorted().map(\.description)
    if servesLoopback { addresses.append(Self.loopback) }
  }

  func reserves(_ port: Int, _ transport: ServicePort.Transport) -> Bool {
    reservedPorts.contains("\(port)/\(transport.rawValue.uppercased())")
  }
}

extension RuleSet {
  /// - Parameters:
  ///   - services: Service objects.
  ///   - slices: EndpointSlices by the service they belong to, as `namespace/name`.
  public static func compile(
    services: [Value], slices: [String: [Value]], for place: NodePlace
  ) -> RuleSet {
    RuleSet(
      services.flatMap { service in
        let metadata = service["metadata"]
        let key = "\(metadata["namespace"].string ?? "")/\(metadata["name"].string ?? "")"
        return compile(service, slices[key] ?? [], for: place)
      })
  }

  /// The ports of one service.
  static func compile(_ service: Value, _ slices: [Value], for place: NodePlace) -> [ServicePort] {
    IPFamily.allCases.flatMap { compile(service, slices, for: place, $0) }
  }

  private static func compile(
    _ service: Value, _ slices: [Value], for place: NodePlace, _ family: IPFamily
  ) -> [ServicePort] {
    let spec = service["spec"]
    let type = spec["type"].string ?? "ClusterIP"
    guard type != "ExternalName", !isAnothers(service) else { return [] }
    let metadata = service["metadata"]
    let name = "\(metadata["namespace"].string ?? "")/\(metadata["name"].string ?? "")"
    var addresses = spec["clusterIPs"].strings
    if addresses.isEmpty, let address = spec["clusterIP"].string { addresses = [address] }
    addresses = addresses.compactMap(family.address)
    // Headless services are found by name: nobody sends them packets.
    guard !addresses.isEmpty else { return [] }
    var balancer: [String] = []
    if type == "LoadBalancer" {
      balancer = service["status"]["loadBalancer"]["ingress"].elements.compactMap {
        // With the mode Proxy the load balancer hands connections to the node itself.
        $0["ipMode"].string == "Proxy" ? nil : $0["ip"].string
      }.compactMap(family.address)
    }
    let grant = ServiceGrant(of: service).flatMap { type == "LoadBalancer" && !$0.words.isEmpty ? $0 : nil }
    let ownAddresses = place.addresses.filter { IPFamily(of: $0) == family && !balancer.contains($0) }
    let externalGrants = ServiceGrant(of: service, type: "ExternalIPs")?.words
    let externalIPs = spec["externalIPs"].strings.compactMap(family.address).filter {
      externalGrants?.contains($0) != false && !place.gateways.contains($0)
    }
    let builtIn = BalancerClients(service)
    let clients: [CIDR]? = builtIn.map(\.networks) ?? foreignClients(of: service, at: balancer, for: place, family)
    let networks: [String] = (clients ?? []).filter { IPFamily($0.address) == family }.map(\.description)
    let internalIsLocal = spec["internalTrafficPolicy"].string == "Local"
    let externalIsLocal = spec["externalTrafficPolicy"].string == "Local"
    let affinity: Int64? =
      spec["sessionAffinity"].string == "ClientIP"
      ? spec["sessionAffinityConfig"]["clientIP"]["timeoutSeconds"].integer ?? 10_800 : nil
    let hasPluginPods: Bool =
      place.usesCNI && slices.contains { $0["endpoints"].elements.contains { $0["targetRef"]["kind"] == "Pod" } }
    return spec["ports"].elements.compactMap { port in
      guard let number = port["port"].int, (1...65_535).contains(number),
        let transport = ServicePort.Transport(
          rawValue: (port["protocol"].string ?? "TCP").lowercased())
      else { return nil }
      let portName = port["name"].string ?? ""
      let endpoints = Endpoints(slices, port: portName, transport: transport, family, without: place.unreachable)
      let text = "\(number)/\(transport.rawValue.uppercased())"
      func isOpen(at address: String) -> Bool {
        text != place.tunnelPort && !(place.reservedPorts.contains(text) && place.addresses.contains(address))
      }
      let external = externalGrants?.contains(text) == false ? [] : externalIPs.filter(isOpen)
      // A port that was added a moment ago may be one that the controller is going to refuse.
      var balanced = balancer.filter { grant?.opens(text, atListed: $0) ?? true }
      // The status omits a node without a local endpoint. One whose last pod is terminating still serves its clients.
      if let grant, !externalIsLocal || !endpoints.targets(on: place.name).isEmpty {
        balanced += ownAddresses.filter { grant.opens(text, on: place.name, at: $0) }
      }
      balanced = balanced.filter(isOpen)
      let nodePort = port["nodePort"].int.flatMap {
        (1...65_535).contains($0) && !place.reserves($0, transport) ? $0 : nil
      }
      var compiled = ServicePort(
        name: portName.isEmpty ? name : "\(name):\(portName)", transport: transport, port: number,
        clusterAddresses: addresses, externalAddresses: external + balanced, nodePort: nodePort,
        targets: internalIsLocal ? endpoints.targets(on: place.name) : endpoints.targets(near: place),
        externalTargets: externalIsLocal ? endpoints.targets(on: place.name) : endpoints.targets(near: place),
        keepsSource: externalIsLocal, affinitySeconds: affinity,
        guardedAddresses: clients == nil ? [] : balanced, clientNetworks: networks, lost: endpoints.lost,
        family: family)
      if internalIsLocal, externalIsLocal { compiled.insiderTargets = endpoints.targets(near: place) }
      compiled.others = endpoints.serving.subtracting(compiled.reachable).sorted()
      compiled.hasPluginPods = hasPluginPods
      compiled.guardsNodePort = nodePort != nil && builtIn?.networks != nil
      return compiled
    }
  }

  /// The networks that may use the addresses of another controller's load balancer; nil if all may. As in kube-proxy,
  /// only the field counts.
  private static func foreignClients(
    of service: Value, at addresses: [String], for place: NodePlace, _ family: IPFamily
  ) -> [CIDR]? {
    let listed: [String] = service["spec"]["loadBalancerSourceRanges"].strings
    if listed.isEmpty { return nil }
    let ranges: [CIDR] = BalancerClients.networks(listed).filter { IPFamily($0.address) == family }
    // A node that holds a load balancer's address also connects from that address.
    guard ranges.contains(where: { range in place.nodeIPs.contains { range.contains($0) } }) else { return ranges }
    return ranges + addresses.compactMap { IPAddress($0) }.map { CIDR(host: $0) }
  }

  /// Whether a service is for another proxy to serve. Source: Kubernetes, "Well-Known Labels", `service-proxy-name`.
  static func isAnothers(_ service: Value) -> Bool {
    service["metadata"]["labels"].has("service.kubernetes.io/service-proxy-name")
  }

  /// The endpoints of one service port, gathered from its slices.
  private struct Endpoints {
    private struct Endpoint: Hashable {
      var target: ServicePort.Target
      var node: String
      /// Whose proxies are to take it before others; nobody's for one that is everybody's.
      var zones: [String]
      var nodes: [String]
      var isTerminating: Bool
    }
    private var ready: Set<Endpoint> = []
    /// Those that still serve while they end.
    private var ending: Set<Endpoint> = []
    /// See ``ServicePort/lost``.
    private(set) var lost: Set<ServicePort.Target> = []

    /// Endpoints on unreachable nodes count as not ready, as they will once the control plane notices, so traffic
    /// policies, hints and terminating endpoints apply to the rest. If no other endpoint serves, all of them stay.
    init(
      _ slices: [Value], port name: String, transport: ServicePort.Transport, _ family: IPFamily,
      without unreachable: UnreachableNodes
    ) {
      var doubted: Set<Endpoint> = []
      var lasting: Set<ServicePort.Target> = []
      for slice in slices where slice["addressType"].string == (family == .v6 ? "IPv6" : "IPv4") {
        guard
          let port = slice["ports"].elements.first(where: {
            ($0["name"].string ?? "") == name
              && ($0["protocol"].string ?? "TCP").lowercased() == transport.rawValue
          })?["port"].int, (1...65_535).contains(port)
        else { continue }
        for endpoint in slice["endpoints"].elements {
          guard let address = endpoint["addresses"].strings.first.flatMap(family.address) else {
            continue
          }
          let conditions = endpoint["conditions"]
          let entry = Endpoint(
            target: .init(address: address, port: port), node: endpoint["nodeName"].string ?? "",
            zones: endpoint["hints"]["forZones"].elements.compactMap { $0["name"].string },
            nodes: endpoint["hints"]["forNodes"].elements.compactMap { $0["name"].string },
            isTerminating: conditions["terminating"] == true)
          if !entry.isTerminating { lasting.insert(entry.target) }
          if unreachable.hosts(address, node: entry.node) { doubted.insert(entry) }
          if conditions["ready"].bool ?? true {
            ready.insert(entry)
          } else if conditions["serving"].bool ?? true, entry.isTerminating {
            ending.insert(entry)
          }
        }
      }
      // A terminating pod's address may already belong to its successor, even on another node.
      ready = ready.filter { !$0.isTerminating || !lasting.contains($0.target) }
      ending = ending.filter { !lasting.contains($0.target) }
      if doubted.isEmpty || ready.union(ending).isSubset(of: doubted) { return }
      ready.subtract(doubted)
      ending.subtract(doubted)
      lost = Set(doubted.map(\.target)).subtracting(serving)
    }

    /// Those that answer, wherever they are.
    var serving: Set<ServicePort.Target> { Set(ready.union(ending).map(\.target)) }

    /// Those on a node that is to ask only its own pods: the ready ones, else the last of those that end, until its
    /// clients have learnt to go elsewhere, whoever is ready there.
    func targets(on node: String) -> [ServicePort.Target] {
      let own = ready.filter { $0.node == node }
      return places(own.isEmpty ? ending.filter { $0.node == node } : own)
    }

    /// Those that are ready, of the whole cluster; where there is none, those that end.
    ///
    /// Only those meant for this node, else for its zone, if each is meant for one: where a hint is missing they are
    /// being changed, and a few endpoints would get what is meant for all.
    /// Source: Kubernetes, "Topology Aware Routing", Safeguards.
    func targets(near place: NodePlace) -> [ServicePort.Target] {
      if ready.isEmpty { return places(ending) }
      func meant(for name: String?, _ hints: (Endpoint) -> [String]) -> Set<Endpoint>? {
        guard let name, ready.allSatisfy({ !hints($0).isEmpty }) else { return nil }
        let near = ready.filter { hints($0).contains(name) }
        return near.isEmpty ? nil : near
      }
      return places(meant(for: place.name, \.nodes) ?? meant(for: place.zone, \.zones) ?? ready)
    }

    private func places(_ endpoints: Set<Endpoint>) -> [ServicePort.Target] {
      Set(endpoints.map(\.target)).sorted()
    }
  }
}
