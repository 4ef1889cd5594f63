import IngressRules
import KubeAPI
import NodeNetwork
import Primitives

/// How Services of type LoadBalancer get the nodes' addresses.
public struct LoadBalancerSettings: Sendable {
  /// False if another controller is to serve these Services. Addresses that were already assigned are then withdrawn.
  public var isEnabled = true
  /// Ports at which the machines listen themselves, as `22/TCP`: SSH, the store, the API server and the components.
  public var reservedPorts: Set<String> = Set(
    [22, 2_379, 2_380, 2_381, 6_443, 10_249, 10_250, 10_253, 10_256, 10_257, 10_259].map { "\($0)/TCP" }
      + ["10253/UDP"])

  /// `reservedPorts` as the value of a flag, where TCP needs no name.
  public var reservedPortList: String {
    reservedPorts.sorted { ($0.count, $0) < ($1.count, $1) }.joined(separator: ",").replacing("/TCP", with: "")
  }

  public init() {}
}

/// Decides which Service of type LoadBalancer gets which port of the nodes, and what its status says.
///
/// All such Services share the nodes' addresses, so a port has one owner. A Service keeps a port that it holds, and a
/// free port goes to the oldest Service that asks for it. A new Service gets all of its ports or none. A Service that
/// is already served stays served if a newly added port is refused. A port that a pod declares on its node, as a host
/// port or with `hostNetwork`, wins over the Service there; the status says so, and leaves out a node where no port is
/// left. `ReservedPorts` has the ports of the nodes and the Ingress, and `ExternalIPPlan` decides about `externalIPs`,
/// which compete for the same ports. A Service whose restriction of its clients can't be enforced gets no port.
///
/// The only record is a condition, written together with the addresses: a `ServiceGrant`, which the proxies follow.
/// Addresses in the status that the condition doesn't name are another controller's, and that Service is left to it.
struct LoadBalancerPlan {
  /// A Service status to write, and the events to record for it.
  struct Change: Equatable {
    /// The Service with its new status.
    var service: Value
    var isNewlyServed = false
    /// Why a port is refused; nil if no port is refused, or if the refusal was already reported.
    var refusal: String?
    /// For each port lost to a host port, the pod that `refusal` names.
    var takers: [String: Value] = [:]
    /// Why a port or an address of `externalIPs` is refused, unless that was already reported.
    var externalRefusal: String?
  }

  static let conditionType: String = ServiceGrant.balancerCondition
  static let proxyLabel: String = "service.kubernetes.io/service-proxy-name"

  private(set) var changes: [Change] = []
  /// By `namespace/name`, why one of a Service's node ports doesn't get its traffic.
  private(set) var shadowedNodePorts: [String: String] = [:]

  /// Whether a Service wants a port of the nodes, holds one, or has a `NodeLoadBalancer` condition to remove.
  static func concerns(_ service: Value) -> Bool {
    ["LoadBalancer", "NodePort"].contains(service["spec"]["type"])
      || AnyObjectView(service).condition(conditionType) != nil || ExternalIPPlan.concerns(service)
  }

  /// - Parameters:
  ///   - services: those that the plan `concerns`; all Services if one has `externalIPs`.
  ///   - slices: the EndpointSlices of a Service, by `namespace/name`.
  ///   - pods: the pods with a given host port, such as `80/TCP`, in a fixed order.
  ///   - classes: nil while Martlet serves no Ingress.
  ///   - ingressMayReturn: whether the Ingress has closed its ports only a moment ago.
  ///   - wasServed: see `ExternalIPPlan`.
  init(
    services: [Value], nodes: [Value], slices: (String) -> [Value], pods: (String) -> [Value],
    classes: IngressClasses? = nil, ingressMayReturn: Bool = false,
    wasServed: (AnyObjectView) -> Bool = { _ in false },
    settings: LoadBalancerSettings, now: Timestamp
  ) {
    // Creation times are whole seconds, so the resourceVersion breaks ties. For a Service that was never updated, that
    // is the revision of its creation.
    func age(_ service: AnyObjectView) -> (String, Int64) {
      (service.object["metadata"]["creationTimestamp"].string ?? "", Int64(service.resourceVersion) ?? 0)
    }
    let services = services.map { AnyObjectView($0) }.sorted { age($0) < age($1) }
    let reserved = ReservedPorts(
      settings, nodes: nodes, apiSlices: slices("default/kubernetes"), classes: classes,
      waiting: ingressMayReturn ? services : [])
    let external = ExternalIPPlan(services: services, nodes: nodes, reserved: reserved, wasServed: wasServed, now: now)
    // A Service gets one write in a round. That write starts the next round.
    defer {
      let written = Set(external.changes.map { AnyObjectView($0.service).key })
      changes = external.changes + changes.filter { !written.contains(AnyObjectView($0.service).key) }
    }
    let nodes = nodes.map { NodeView($0) }
    let choice = BalancerNodes(nodes)

    var own: [AnyObjectView] = []
    var owners: [String: String] = [:]
    for service in services {
      if settings.isEnabled, Self.isOwn(service) { own.append(service) } else { withdraw(from: service) }
      // A dropped port is free only once the condition no longer lists it. Otherwise a Service whose status can't be
      // written could add the port again, and take it back from its next holder.
      for port in Self.grantedWords(service) where owners[port] == nil { owners[port] = service.key }
    }
    func rival(of service: String, for port: String) -> String? {
      if let owner = owners[port] { return owner == service ? nil : owner }
      return external.nodePortOwners[port]?.first { $0 != service }
    }
    for (port, service) in Self.nodePorts(of: services).sorted(by: { $0.key < $1.key }) {
      if let holder = rival(of: service, for: port) {
        shadowedNodePorts[service] = "Node port \(port) is in use by Service \(holder)"
      } else {
        owners[port] = service
      }
    }
    for service in own {
      if let obstacle = Self.obstacle(to: service) {
        write(service, granted: [], addresses: [], refusals: [obstacle], reason: "Restricted", now: now)
        continue
      }
      let held = Self.grantedWords(service)
      var granted: [String] = []
      var refusals: [String] = []
      for port in Self.ports(service) {
        if let refusal = reserved.refusal(of: port, to: service.key, isHeld: held.contains(port)) {
          refusals.append(refusal)
        } else if let owner = rival(of: service.key, for: port) {
          refusals.append("port \(port) is in use by Service \(owner)")
        } else {
          granted.append(port)
        }
      }
      if !refusals.isEmpty, held.isEmpty { granted = [] }
      for port in granted { owners[port] = service.key }
      let allowed = nodes.filter { choice.allows($0, for: service) }
      if allowed.isEmpty, !nodes.isEmpty { refusals.append("the nodes' labels exclude all nodes from this Service") }
      let serving = granted.isEmpty ? [:] : Self.addresses(for: service, allowed, slices)
      var takers: [String: Value] = [:]
      var portsLost: [String: Int] = [:]
      var rivals: [String: [PodView]] = [:]
      for port in granted {
        rivals[port] = BalancerNodes.rivals(of: service, among: pods(port).map(PodView.init))
        let taking = rivals[port, default: []].filter { pod in
          serving[pod.nodeName]?.contains { pod.declares(port, at: $0) } == true
        }
        guard let first = taking.first else { continue }
        let lost = Set(taking.map(\.nodeName))
        for node in lost { portsLost[node, default: 0] += 1 }
        takers[port] = first.object
        refusals.append("host ports take \(port) on \(lost.count) of \(serving.count) nodes (Pod \(first.key))")
      }
      var addresses = Set(serving.filter { portsLost[$0.key] != granted.count }.values.joined()).sorted()
      // The machine with the virtual IP may have no endpoint of its own.
      if service.object["spec"]["externalTrafficPolicy"] != "Local" {
        addresses = VirtualIP.replacing(
          addresses, of: nodes.filter { serving[$0.name] != nil && portsLost[$0.name] == nil })
      }
      let listed = Set(addresses)
      let exceptions =
        Self.exceptions(for: rivals, listed: serving.mapValues { $0.filter(listed.contains) })
        + nodes.filter { !choice.allows($0, for: service) }
        .map { ServiceGrant.exception(of: ServiceGrant.everyPort, at: $0.name) }.sorted()
      write(
        service, granted: granted, addresses: addresses, exceptions: exceptions, refusals: refusals, takers: takers,
        now: now)
    }
  }

  /// Why the Service must stay pending, whichever ports are free.
  private static func obstacle(to service: AnyObjectView) -> String? {
    let key: String = BalancerClients.keepPendingAnnotation
    guard service.annotations.has(key) else { return BalancerClients(service.object)?.obstacle }
    return "the annotation \(key) is set: remove it to open this Service at the nodes' addresses"
  }

  /// The places that proxies must leave to pods. They include the nodes that the status omits for now, because a proxy
  /// opens a port as soon as its node gets an endpoint.
  ///
  /// - Parameters:
  ///   - rivals: by port, the pods that may declare it.
  ///   - listed: by node, its addresses in the Service's status. The other nodes' proxies route those too.
  private static func exceptions(for rivals: [String: [PodView]], listed: [String: [String]]) -> [String] {
    var words: Set<String> = []
    for (port, pods) in rivals {
      for pod in pods {
        for (_, hostIP) in pod.declaredPorts.filter({ $0.port == port }) {
          words.insert(ServiceGrant.exception(of: port, at: pod.nodeName, address: IPAddress(hostIP)?.description))
        }
        for address in listed[pod.nodeName] ?? [] where pod.declares(port, at: address) {
          words.insert(ServiceGrant.exception(of: port, at: address))
        }
      }
    }
    return words.sorted()
  }

  // MARK: Reading

  /// The Service's ports, formatted as `80/TCP`.
  static func ports(_ service: AnyObjectView, _ field: String = "port") -> [String] {
    service.object["spec"]["ports"].elements.compactMap { port in
      port[field].int.map { "\($0)/\(port["protocol"].string ?? "TCP")" }
    }
  }

  /// The Service of each node port.
  static func nodePorts(of services: [AnyObjectView]) -> [String: String] {
    var owners: [String: String] = [:]
    for service in services {
      for port in ports(service, "nodePort") { owners[port] = service.key }
      if let port = service.object["spec"]["healthCheckNodePort"].int { owners["\(port)/TCP"] = service.key }
    }
    return owners
  }

  /// The words of the condition's message before the semicolon, which include the ports and addresses that this
  /// controller has assigned. Empty if it has assigned nothing.
  static func grantedWords(_ service: AnyObjectView, _ type: String = conditionType) -> Set<String> {
    ServiceGrant(of: service.object, type: type)?.words ?? []
  }

  private static func isOwn(_ service: AnyObjectView) -> Bool {
    let spec = service.object["spec"]
    return spec["type"] == "LoadBalancer" && spec["loadBalancerClass"].isEmpty
      && !ServiceGrant.hasForeignAddresses(service.object) && !service.labels.has(proxyLabel)
  }

  /// The node addresses in the Service's IP families, by node name.
  private static func addresses(
    for service: AnyObjectView, _ nodes: [NodeView], _ slices: (String) -> [Value]
  ) -> [String: [String]] {
    var nodes = nodes
    if service.object["spec"]["externalTrafficPolicy"] == "Local" {
      // Keep only the nodes with a ready endpoint. The other nodes' proxies leave the port alone.
      let ready = slices(service.key).filter { !$0["ports"].isEmpty }.flatMap { $0["endpoints"].elements }
        .filter { $0["conditions"]["ready"] != false }
      let hosts = Set(ready.compactMap { $0["nodeName"].string })
      nodes = nodes.filter { hosts.contains($0.name) }
    }
    let families = ServiceEndpoints.families(ServiceView(service.object))
    var serving: [String: [String]] = [:]
    for node in nodes {
      let usable = node.clientAddresses.filter { families.contains(IPAddress.isV6($0) ? "IPv6" : "IPv4") }
      if !usable.isEmpty { serving[node.name] = usable }
    }
    return serving
  }

  // MARK: Writing

  static func condition(
    _ type: String, serving ports: [String], at addresses: [String], except exceptions: [String] = [], refusal: String,
    after old: Value, now: Timestamp
  ) -> Value {
    var message = refusal
    if !ports.isEmpty {
      var places = addresses.isEmpty ? "no node yet" : addresses.joined(separator: ", ")
      if !exceptions.isEmpty { places += " except " + exceptions.joined(separator: ", ") }
      message = "Serves \(ports.joined(separator: ", ")) at \(places)" + (refusal.isEmpty ? "" : "; \(refusal)")
    }
    let status: Value = ports.isEmpty ? "False" : "True"
    return [
      "type": Value(type), "status": status, "reason": ports.isEmpty ? "PortUnavailable" : "Serving",
      "message": Value(message), "lastTransitionTime": old["status"] == status ? old["lastTransitionTime"] : Value(now),
    ]
  }

  private mutating func withdraw(from service: AnyObjectView) {
    guard service.condition(Self.conditionType) != nil else { return }
    var object = service.object
    if !ServiceGrant.hasForeignAddresses(object) { object["status"]["loadBalancer"] = [:] }
    let others = service.conditions.filter { $0["type"].string != Self.conditionType }
    object["status"]["conditions"] = others.isEmpty ? .null : .array(others)
    changes.append(Change(service: object))
  }

  private mutating func write(
    _ service: AnyObjectView, granted: [String], addresses: [String], exceptions: [String] = [], refusals: [String],
    reason: String? = nil, takers: [String: Value] = [:], now: Timestamp
  ) {
    let refusal = refusals.joined(separator: ", ")
    let old = service.condition(Self.conditionType) ?? .null
    var condition = Self.condition(
      Self.conditionType, serving: granted, at: addresses, except: exceptions, refusal: refusal, after: old, now: now)
    if let reason { condition["reason"] = Value(reason) }
    let listed = service.object["status"]["loadBalancer"]["ingress"].elements.compactMap { $0["ip"].string }
    if old["message"] == condition["message"], listed == addresses { return }
    var object = service.object
    object["status"]["conditions"] = .array(service.conditions.filter { $0["type"] != condition["type"] } + [condition])
    object["status"]["loadBalancer"] = [:]
    for address in addresses {
      object["status"]["loadBalancer"]["ingress"].append(["ip": Value(address), "ipMode": "VIP"])
    }
    let isTold = refusals.isEmpty || old["message"].string?.hasSuffix(refusal) == true
    changes.append(
      Change(
        service: object, isNewlyServed: listed.isEmpty && !addresses.isEmpty, refusal: isTold ? nil : refusal,
        takers: isTold ? [:] : takers))
  }
}
