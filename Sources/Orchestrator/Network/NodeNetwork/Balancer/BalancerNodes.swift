import KubeAPI

/// Which nodes the built-in load balancer may use, by their labels, and which pods it competes with there. Pure.
public struct BalancerNodes: Sendable {
  public static let excludedLabel: String = "node.kubernetes.io/exclude-from-external-load-balancers"
  /// Once a node has this label, only the nodes where it is `true` serve. Source: k3s, "Controlling ServiceLB Node
  /// Selection".
  public static let enabledLabel: String = "svccontroller.k3s.cattle.io/enablelb"
  /// Among the enabled nodes, a Service with this label uses only those with the same value.
  private static let poolLabel: String = "svccontroller.k3s.cattle.io/lbpool"

  private let isOptIn: Bool

  /// - Parameter nodes: all nodes of the cluster.
  public init(_ nodes: [NodeView]) { isOptIn = nodes.contains { $0.labels.has(Self.enabledLabel) } }

  public func allows(_ node: NodeView, for service: AnyObjectView) -> Bool {
    if node.labels.has(Self.excludedLabel) { return false }
    guard isOptIn else { return true }
    let pool: String = service.labels[Self.poolLabel].string ?? ""
    return node.labels[Self.enabledLabel] == "true" && (pool.isEmpty || node.labels[Self.poolLabel].string == pool)
  }

  /// The pods that keep their host ports against a Service. The Service's own pods don't: ingress controllers often
  /// have a host port besides their Service.
  public static func rivals(of service: AnyObjectView, among pods: [PodView]) -> [PodView] {
    let labels: Value = service.object["spec"]["selector"]
    let selector: LabelSelector = labels.isEmpty ? LabelSelector.nothing : LabelSelector(labels: labels)
    return pods.filter { !($0.namespace == service.namespace && selector.matches($0.labels)) }
  }
}

extension PodView {
  /// The ports of its node, as `80/TCP`, that this pod declares, each with its `hostIP`. The API server declares all
  /// container ports of a `hostNetwork` pod as host ports.
  public var declaredPorts: [(port: String, address: String)] {
    guard case let ports = hostPorts, !ports.isEmpty, !nodeName.isEmpty, !isFinished else { return [] }
    return ports.map { ("\($0.port)/\($0.protocol)", $0.address) }
  }

  /// Whether the pod declares a port at an address of its node.
  public func declares(_ port: String, at address: String) -> Bool {
    let wildcard: String = address.contains(":") ? "::" : "0.0.0.0"
    return declaredPorts.contains { $0.port == port && ["", wildcard, address].contains($0.address) }
  }
}
