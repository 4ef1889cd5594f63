import IngressRules
import KubeAPI
import NodeNetwork

/// The ports, as `80/TCP`, that Services can't get at the nodes' addresses. Pure.
struct ReservedPorts {
  /// Cluster DNS listens at an address that no Service gets, so a Service that already has its port may keep it.
  private static let nameServer: Set<String> = ["10253/TCP", "10253/UDP"]

  private var machines: Set<String>
  private let ingress: Set<String>
  /// By Service, the messages of its conditions, while refusals for the Ingress's sake outlast the Ingress.
  private var waiting: [String: String] = [:]
  /// The Services that may take the Ingress's ports.
  private let exempt: [String]

  /// - Parameters:
  ///   - apiSlices: the EndpointSlices of the Service `kubernetes`.
  ///   - classes: nil while Martlet serves no Ingress. A node that is down may still report the ports as open.
  ///   - waiting: the Services that go on waiting for any port of the Ingress that they were refused.
  init(
    _ settings: LoadBalancerSettings, nodes: [Value], apiSlices: [Value], classes: IngressClasses?,
    waiting: [AnyObjectView]
  ) {
    ingress = classes == nil ? [] : Self.ingressPorts(of: nodes)
    exempt = classes?.yieldsPortsTo ?? []
    machines = settings.reservedPorts
    machines.formUnion(apiSlices.flatMap { $0["ports"].elements }.compactMap { $0["port"].int }.map { "\($0)/TCP" })
    for node in nodes { machines.formUnion(MachinePorts.all(of: node)) }
    for service in waiting where !service.conditions.isEmpty {
      self.waiting[service.key] = service.conditions.compactMap { $0["message"].string }.joined()
    }
  }

  /// The ports at which the built-in Ingress of any node listens.
  static func ingressPorts(of nodes: [Value]) -> Set<String> {
    Set(nodes.flatMap { IngressPorts(node: $0).states.filter { $0.value != .failed }.keys }.map { "\($0)/TCP" })
  }

  /// Why a Service can't have a port; nil if it can.
  ///
  /// - Parameter isHeld: whether the Service has the port now. An Ingress that comes later doesn't take it away.
  func refusal(of port: String, to service: String, isHeld: Bool) -> String? {
    if machines.contains(port), !(isHeld && Self.nameServer.contains(port)) {
      return "port \(port) is reserved for the nodes themselves"
    }
    if isHeld || exempt.contains(service) { return nil }
    let cause: String = "port \(port) is in use by the built-in Ingress"
    guard ingress.contains(port) || waiting[service]?.contains(cause) == true else { return nil }
    return cause
      + " (an administrator can list \(service) in the IngressClass's annotation \(IngressClasses.yieldAnnotation))"
  }
}
