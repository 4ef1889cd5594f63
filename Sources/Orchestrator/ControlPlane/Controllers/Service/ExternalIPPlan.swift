import KubeAPI
import NodeNetwork
import Primitives

/// Decides at which of its `externalIPs`, and on which ports, each Service is served. Pure.
///
/// Kubernetes routes whatever address a Service names (CVE-2020-8554). Here a Service gets no address of a pod or of
/// another Service, and no port that the nodes, the Ingress or another Service have at that address. Addresses outside
/// the cluster can't be judged. The record is a condition in the format of `LoadBalancerPlan`:
///
/// ```
/// type: ExternalIPs, status: "True"
/// message: Serves 8080/TCP at 192.0.2.1; port 6443/TCP is reserved for the nodes themselves
/// ```
///
/// Proxies serve all addresses of a Service without the condition, because other controller managers write none.
struct ExternalIPPlan {
  static let conditionType: String = "ExternalIPs"
  /// How many refusals a message names.
  private static let reportedRefusals: Int = 5
  /// Stands for the addresses of all nodes in `owners`.
  private static let everyNode: String = ""

  private(set) var changes: [LoadBalancerPlan.Change] = []
  /// By port, the Services that have it at the address of some node.
  private(set) var nodePortOwners: [String: [String]] = [:]
  /// By address, the Services that have ports there.
  private var owners: [String: [(service: String, ports: Set<String>)]] = [:]
  private let reserved: ReservedPorts
  private let nodeAddresses: Set<String>
  private let podNetworks: [CIDR]
  private let clusterIPs: Set<String>

  static func concerns(_ service: Value) -> Bool {
    !service["spec"]["externalIPs"].isEmpty || AnyObjectView(service).condition(conditionType) != nil
  }

  /// - Parameters:
  ///   - services: all Services, the oldest first.
  ///   - wasServed: whether a Service without the condition was served before this controller started.
  init(
    services: [AnyObjectView], nodes: [Value], reserved: ReservedPorts, wasServed: (AnyObjectView) -> Bool,
    now: Timestamp
  ) {
    self.reserved = reserved
    nodeAddresses = Set(Self.canonical(nodes.flatMap { $0["status"]["addresses"].elements.map { $0["address"] } }))
      .union(nodes.compactMap { VirtualIP.of(NodeView($0)) })
    podNetworks = nodes.flatMap(CIDR.allAssigned) + nodes.compactMap(NameServerLink.address).map(CIDR.init(host:))
    clusterIPs = Set(Self.canonical(services.flatMap { $0.object["spec"]["clusterIPs"].elements }))
    for service in services { noteBalancer(service) }
    // First every Service gets what it holds, and only then what it has newly asked for. Recorded holders precede
    // adopted ones, because a Service may have been edited while no controller ran.
    func isAdopted(_ service: AnyObjectView) -> Bool {
      service.condition(Self.conditionType) == nil && wasServed(service)
    }
    let concerned: [AnyObjectView] = services.filter { Self.concerns($0.object) }
    let asking: [AnyObjectView] = concerned.filter { !isAdopted($0) } + concerned.filter(isAdopted)
    let kept: [Grant] = asking.map { service in
      let held = LoadBalancerPlan.grantedWords(service, Self.conditionType)
      let ports = held.filter { $0.contains("/") }
      // A port that the Service has dropped is free only once its condition no longer lists it.
      let recorded = Grant(addresses: held.subtracting(ports).filter(IPAddress.isValid).sorted(), ports: ports.sorted())
      let wanted: Grant = isAdopted(service) ? Grant(askedBy: service) : recorded
      return grant(wanted, to: service.key, keeping: Grant(), isHeld: true)
    }
    for (port, service) in LoadBalancerPlan.nodePorts(of: services) {
      owners[Self.everyNode, default: []].append((service, [port]))
    }
    for (service, kept) in zip(asking, kept) {
      write(grant(Grant(askedBy: service), to: service.key, keeping: kept, isHeld: false), of: service, now: now)
    }
  }

  /// Each of the ports at each of the addresses.
  private struct Grant {
    var addresses: [String]
    var ports: [String]
    var refusals: [String] = []

    init(addresses: [String] = [], ports: [String] = []) { (self.addresses, self.ports) = (addresses, ports) }

    init(askedBy service: AnyObjectView) {
      let isRouted =
        IPAddress.isValid(service.object["spec"]["clusterIP"].string ?? "")
        && !service.labels.has(LoadBalancerPlan.proxyLabel)
      addresses = isRouted ? canonical(service.object["spec"]["externalIPs"].elements) : []
      ports = LoadBalancerPlan.ports(service)
    }
  }

  private static func canonical(_ addresses: [Value]) -> [String] {
    addresses.compactMap { IPAddress($0.string ?? "")?.description }
  }

  private mutating func noteBalancer(_ service: AnyObjectView) {
    let granted = LoadBalancerPlan.grantedWords(service)
    guard granted.isEmpty else { return owners[Self.everyNode, default: []].append((service.key, granted)) }
    for address in Self.canonical(service.object["status"]["loadBalancer"]["ingress"].elements.map { $0["ip"] }) {
      owners[address, default: []].append((service.key, Set(LoadBalancerPlan.ports(service))))
    }
  }

  private func refusal(of port: String, at address: String, to service: String, isHeld: Bool) -> String? {
    let isNode = nodeAddresses.contains(address)
    // The cluster doesn't need SSH, and Git servers are often published this way.
    if isNode, !(isHeld && port == "22/TCP"), let refusal = reserved.refusal(of: port, to: service, isHeld: isHeld) {
      return refusal
    }
    for place in isNode ? [address, Self.everyNode] : [address] {
      if let owner = owners[place]?.first(where: { $0.service != service && $0.ports.contains(port) }) {
        return "port \(port) at \(address) is in use by Service \(owner.service)"
      }
    }
    return nil
  }

  /// Grants what is free. A new address is refused if a kept port is taken there, so that it can't cost the port.
  private mutating func grant(_ asked: Grant, to service: String, keeping kept: Grant, isHeld: Bool) -> Grant {
    var result = Grant()
    let (keptAddresses, keptPorts) = (Set(kept.addresses), Set(kept.ports))
    func firstRefusal(_ ports: [String], _ addresses: [String]) -> String? {
      for address in addresses {
        for port in ports {
          if let text = refusal(of: port, at: address, to: service, isHeld: isHeld) { return text }
        }
      }
      return nil
    }
    func isUsed(_ address: String) -> Bool {
      nodeAddresses.contains(address) || owners[address]?.contains { $0.service != service } == true
    }
    for address in asked.addresses {
      if clusterIPs.contains(address) || IPAddress(address).map(isForPods) == true {
        result.refusals.append("\(address) is an address of the cluster's Services or pods")
      } else if !keptAddresses.contains(address), isUsed(address),
        let text = firstRefusal(asked.ports.filter(keptPorts.contains), [address])
      {
        result.refusals.append(text)
      } else if !keptAddresses.contains(address), asked.addresses.count > 1, isUsed(address),
        asked.ports.allSatisfy({ firstRefusal([$0], [address]) != nil }),
        let text = firstRefusal(asked.ports, [address])
      {
        // An address that has no port to give must not cost the ports at the other addresses.
        result.refusals.append(text)
      } else {
        result.addresses.append(address)
      }
    }
    let used = result.addresses.filter(isUsed)
    for port in asked.ports where !result.addresses.isEmpty {
      if !keptPorts.contains(port), let text = firstRefusal([port], used) {
        result.refusals.append(text)
      } else {
        result.ports.append(port)
      }
    }
    let ports = Set(result.ports)
    for address in result.addresses { owners[address, default: []].append((service, ports)) }
    if !nodeAddresses.isDisjoint(with: result.addresses) {
      for port in ports { nodePortOwners[port, default: []].append(service) }
    }
    return result
  }

  private func isForPods(_ address: IPAddress) -> Bool { podNetworks.contains { $0.contains(address) } }

  private mutating func write(_ grant: Grant, of service: AnyObjectView, now: Timestamp) {
    let refusal = grant.refusals.prefix(Self.reportedRefusals).joined(separator: ", ")
    let old = service.condition(Self.conditionType) ?? .null
    let new = LoadBalancerPlan.condition(
      Self.conditionType, serving: grant.ports, at: grant.addresses, refusal: refusal, after: old, now: now)
    if old["message"].string ?? "" == new["message"].string { return }
    let conditions = service.conditions.filter { $0["type"] != new["type"] } + (new["message"] == "" ? [] : [new])
    var object = service.object
    object["status"]["conditions"] = conditions.isEmpty ? .null : .array(conditions)
    let isReported = refusal.isEmpty || old["message"].string?.hasSuffix(refusal) == true
    changes.append(LoadBalancerPlan.Change(service: object, externalRefusal: isReported ? nil : refusal))
  }
}
