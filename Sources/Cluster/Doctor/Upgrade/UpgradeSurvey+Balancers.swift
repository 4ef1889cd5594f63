import KubeAPI
import KubeClient
import NodeNetwork
import Primitives

/// The Services of the built-in load balancer that this release closes to some clients, or on some nodes.
extension UpgradeSurvey {
  func balancers() async throws -> [Finding] {
    guard isServer else { return [] }
    let services: [Value] = try await list(.services).filter { $0["spec"]["type"] == "LoadBalancer" }
    if services.isEmpty { return [] }
    return Self.findings(ofBalancers: services, nodes: try await list(.nodes), pods: try await list(.pods))
  }

  static func findings(ofBalancers services: [Value], nodes: [Value], pods: [Value]) -> [Finding] {
    let listeners: [PodView] = pods.filter { $0["spec"]["hostNetwork"] == true }.map(PodView.init)
    return services.flatMap { object -> [Finding] in
      let service: AnyObjectView = AnyObjectView(object)
      let granted: Set<String> = ServiceGrant(of: object)?.words ?? []
      let refusals: [Finding] = refusedClients(of: service, isServed: !granted.isEmpty)
      if granted.isEmpty { return refusals }
      return refusals + yieldedPorts(of: service, granted, to: listeners)
        + closedNodes(of: service, among: nodes.map(NodeView.init))
    }
  }

  private static func refusedClients(of service: AnyObjectView, isServed: Bool) -> [Finding] {
    guard let clients = BalancerClients(service.object), let networks: [CIDR] = clients.networks else { return [] }
    let spec: Value = service.object["spec"]
    let nodePorts: [String] = spec["ports"].elements.compactMap { $0["nodePort"].int }.map(String.init)
    guard isServed || !nodePorts.isEmpty else { return [] }
    if let obstacle: String = clients.obstacle {
      let cause: String = "the Service \(service.key) will be pending, and will refuse all outside clients"
      return [.failure("BalancerGoesPending", cause, remedy: obstacle)]
    }
    let families: [Bool] = ServiceView(service.object).addresses.map { IPAddress.isV6($0) }
    if families.allSatisfy({ isV6 in networks.contains { $0.isV6 == isV6 && $0.prefixLength == 0 } }) { return [] }
    let outsiders: String = "clients outside \(networks.map(\.description).listed)"
    if isServed, spec["loadBalancerSourceRanges"].isEmpty {
      return [
        .failure(
          "BalancerRefusesClients", "the Service \(service.key) will refuse \(outsiders)",
          remedy: "its annotation \(BalancerClients.rangesAnnotation) is ignored today: "
            + "move the ranges into spec.loadBalancerSourceRanges, or remove the annotation")
      ]
    }
    if nodePorts.isEmpty { return [] }
    // A served Service's clients use its own ports. A pending one is reached only at its node ports.
    return [
      Finding(
        status: isServed ? .warning : .failure, reason: "NodePortRefusesClients",
        cause: "the node port \(nodePorts.listed) of the Service \(service.key) will refuse \(outsiders)",
        remedy: "if other clients use that port, add their networks to the source ranges, or use the type NodePort")
    ]
  }

  private static func yieldedPorts(of service: AnyObjectView, _ granted: Set<String>, to pods: [PodView]) -> [Finding] {
    let taken: [(port: String, pod: PodView)] = BalancerNodes.rivals(of: service, among: pods).flatMap { pod in
      pod.declaredPorts.filter { granted.contains($0.port) && IPAddress($0.address)?.isLoopback != true }
        .map { ($0.port, pod) }
    }
    guard let first = taken.first else { return [] }
    let more: String = taken.count > 1 ? ", and has \(taken.count - 1) more such conflicts" : ""
    return [
      .failure(
        "BalancerYieldsPort",
        "the Service \(service.key) will lose \(first.port) on the node \(first.pod.nodeName) to the hostNetwork pod "
          + "\(first.pod.key)\(more)",
        remedy: "give the Service or the pod another port")
    ]
  }

  private static func closedNodes(of service: AnyObjectView, among nodes: [NodeView]) -> [Finding] {
    let choice: BalancerNodes = BalancerNodes(nodes)
    let closed: [NodeView] = nodes.filter { !choice.allows($0, for: service) }
    guard let first: NodeView = closed.first else { return [] }
    // The status has never listed the nodes with Kubernetes' label, so clients are unlikely to use them.
    let listed: NodeView? = closed.first { !$0.labels.has(BalancerNodes.excludedLabel) }
    return [
      Finding(
        status: listed == nil && closed.count < nodes.count ? .warning : .failure, reason: "BalancerLeavesNodes",
        cause: "the Service \(service.key) will stop answering on \(closed.count) of \(nodes.count) nodes, such as "
          + (listed ?? first).name,
        remedy: listed == nil
          ? "if clients use such a node, remove its label \(BalancerNodes.excludedLabel)"
          : "k3s's labels enablelb and lbpool are ignored today: set them on each node that clients use, or remove "
            + "\(BalancerNodes.enabledLabel) from all nodes")
    ]
  }
}
