import IngressRules
import KubeAPI
import NodeNetwork

/// The ports, as `80/TCP`, that Services can't get at the nodes' addresses. Pure.
struct ReservedPorts {
  /// Cluster DNS listens at an address that no Service gets, so a Service that already has its port may keep it.
  private static let nameServer: Set<String> = ["10253/TCP", "10253/UDP"]

  private var machines: Set<String>
  /// For each port of the built-in Ingress, the first node that listens there.
  private var ingress: [String: String] = [:]
  /// The Services that may take the Ingress's ports.
  private let exempt: [String]

  /// - Parameters:
  ///   - apiSlices: the EndpointSlices of the Service `kubernetes`.
  ///   - classes: nil while Martlet serves no Ingress. A node that is down may still report the ports as open.
  init(_ settings: LoadBalancerSettings, nodes: [Value], apiSlices: [Value], classes: IngressClasses?) {
    exempt = classes?.yieldsPortsTo ?? []
    machines = settings.reservedPorts
    machines.formUnion(apiSlices.flatMap { $0["ports"].elements }.compactMap { $0["port"].int }.map { "\($0)/TCP" })
    for node in nodes {
      machines.formUnion(MachinePorts.all(of: node))
      let name = NodeView(node).name
      for (port, state) in IngressPorts(node: node).states where classes != nil && state != .failed {
        ingress["\(port)/TCP"] = min(name, ingress["\(port)/TCP"] ?? name)
      }
    }
  }

  /// Why a Service can't have a port; nil if it can.
  ///
  /// - Parameter isHeld: whether the Service has the port now. An Ingress that comes later doesn't take it away.
  func refusal(of port: String, to service: String, isHeld: Bool) -> String? {
    if machines.contains(port), !(isHeld && Self.nameServer.contains(port)) {
      return "port \(port) is reserved for the nodes themselves"
    }
    guard let node = ingress[port], !isHeld, !exempt.contains(service) else { return nil }
    return "port \(port) is in use by the built-in Ingress on node \(node) "
      + "(an administrator can list this Service in the IngressClass's annotation \(IngressClasses.yieldAnnotation))"
  }
}
