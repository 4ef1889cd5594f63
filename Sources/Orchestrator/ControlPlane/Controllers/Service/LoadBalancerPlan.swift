import IngressRules
import KubeAPI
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
/// is already served stays served if a newly added port is refused. A pod's host port wins over the Service on that
/// pod's node; the status says so, and leaves out a node where no port is left. `ReservedPorts` has the ports of the
/// nodes and the Ingress, and `ExternalIPPlan` decides about `externalIPs`, which compete for the same ports.
///
/// The only record is a condition, written together with the addresses:
///
/// ```
/// type: NodeLoadBalancer, status: "True"
/// message: Serves 80/TCP, 443/TCP at 192.0.2.1, 192.0.2.2; port 22/TCP is reserved for the nodes themselves
/// ```
///
/// Proxies serve the ports before the semicolon (`RuleSet`). Addresses in the status that the message doesn't name are
/// another controller's, and that Service is left to it.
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

  static let conditionType = "NodeLoadBalancer"
  static let proxyLabel: String = "service.kubernetes.io/service-proxy-name"
  private static let excludedLabel = "node.kubernetes.io/exclude-from-external-load-balancers"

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
      let serving = granted.isEmpty ? [:] : Self.addresses(for: service, nodes, slices)
      var takers: [String: Value] = [:]
      var portsLost: [String: Int] = [:]
      for port in granted {
        let taking = Self.pods(pods(port), taking: port, from: service, at: serving)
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
      write(service, granted: granted, addresses: addresses, refusals: refusals, takers: takers, now: now)
    }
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
    guard let condition = service.condition(type), condition["status"] == "True" else { return [] }
    let message = condition["message"].string ?? ""
    return Set(message.prefix { $0 != ";" }.split { $0 == " " || $0 == "," }.map(String.init))
  }

  private static func hasForeignAddresses(_ service: AnyObjectView) -> Bool {
    let given = grantedWords(service)
    return service.object["status"]["loadBalancer"]["ingress"].elements.contains {
      !given.contains($0["ip"].string ?? "")
    }
  }

  private static func isOwn(_ service: AnyObjectView) -> Bool {
    let spec = service.object["spec"]
    return spec["type"] == "LoadBalancer" && spec["loadBalancerClass"].isEmpty && !hasForeignAddresses(service)
      && !service.labels.has(proxyLabel)
  }

  /// The node's client addresses; empty if the node is excluded from load balancers.
  static func addresses(of node: NodeView) -> [String] { node.labels.has(excludedLabel) ? [] : node.clientAddresses }

  /// The node addresses in the Service's IP families, by node name.
  private static func addresses(
    for service: AnyObjectView, _ nodes: [NodeView], _ slices: (String) -> [Value]
  ) -> [String: [String]] {
    var nodes = nodes
    if service.object["spec"]["externalTrafficPolicy"] == "Local" {
      // Keep only the nodes with a ready endpoint. The other nodes drop external traffic.
      let ready = slices(service.key).filter { !$0["ports"].isEmpty }.flatMap { $0["endpoints"].elements }
        .filter { $0["conditions"]["ready"] != false }
      let hosts = Set(ready.compactMap { $0["nodeName"].string })
      nodes = nodes.filter { hosts.contains($0.name) }
    }
    let families = ServiceEndpoints.families(ServiceView(service.object))
    var serving: [String: [String]] = [:]
    for node in nodes {
      let usable = addresses(of: node).filter { families.contains(IPAddress.isV6($0) ? "IPv6" : "IPv4") }
      if !usable.isEmpty { serving[node.name] = usable }
    }
    return serving
  }

  /// The Service's own pods don't count: ingress controllers often have a host port besides their Service.
  private static func pods(
    _ pods: [Value], taking port: String, from service: AnyObjectView, at addresses: [String: [String]]
  ) -> [PodView] {
    let labels = service.object["spec"]["selector"]
    let selector = labels.isEmpty ? LabelSelector.nothing : LabelSelector(labels: labels)
    return pods.map(PodView.init).filter { pod in
      addresses[pod.nodeName]?.contains { pod.takes(port, at: $0) } == true
        && !(pod.namespace == service.namespace && selector.matches(pod.labels))
    }
  }

  // MARK: Writing

  static func condition(
    _ type: String, serving ports: [String], at addresses: [String], refusal: String, after old: Value, now: Timestamp
  ) -> Value {
    var message = refusal
    if !ports.isEmpty {
      let places = addresses.isEmpty ? "no node yet" : addresses.joined(separator: ", ")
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
    if !Self.hasForeignAddresses(service) { object["status"]["loadBalancer"] = [:] }
    let others = service.conditions.filter { $0["type"].string != Self.conditionType }
    object["status"]["conditions"] = others.isEmpty ? .null : .array(others)
    changes.append(Change(service: object))
  }

  private mutating func write(
    _ service: AnyObjectView, granted: [String], addresses: [String], refusals: [String], takers: [String: Value],
    now: Timestamp
  ) {
    let refusal = refusals.joined(separator: ", ")
    let old = service.condition(Self.conditionType) ?? .null
    let condition = Self.condition(
      Self.conditionType, serving: granted, at: addresses, refusal: refusal, after: old, now: now)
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
