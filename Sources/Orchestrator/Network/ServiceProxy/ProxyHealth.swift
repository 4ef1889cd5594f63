import KubeAPI

/// Whether a proxy keeps its rules current, as kube-proxy reports it on its health port.
///
/// Source: Kubernetes, "Virtual IPs and Service Proxies", external traffic policy.
public struct ProxyHealth: Sendable {
  /// How long a change may wait for the kernel: twice kube-proxy's sync period.
  static let patience = Duration.seconds(60)

  /// When rules were last written; nil before the first time.
  private var updatedAt: Timestamp?
  /// When the oldest pending change arrived; nil if no change is pending.
  private var waitingSince: Timestamp?
  /// False for a node that is about to go: load balancers are to drain it.
  private var isNodeEligible = true

  mutating func noteChange(at now: Timestamp) { waitingSince = waitingSince ?? now }

  mutating func noteUpdate(at now: Timestamp) {
    updatedAt = now
    waitingSince = nil
  }

  mutating func note(node: Value) {
    isNodeEligible =
      node["metadata"]["deletionTimestamp"].isNull
      && !node["spec"]["taints"].elements.contains { $0["key"] == "ToBeDeletedByClusterAutoscaler" }
  }

  func isCurrent(at now: Timestamp) -> Bool { waitingSince.map { now.since($0) < Self.patience } ?? true }

  /// The answer to `/healthz` or `/livez`; nil for another path. Only `/healthz` requires that rules have been written
  /// and that the node is eligible.
  public func answer(to path: String, now: Timestamp) -> (status: Int, body: Value)? {
    var isWell = isCurrent(at: now)
    var body: Value = [
      "lastUpdated": updatedAt.map { Value($0) } ?? "0001-01-01T00:00:00Z", "currentTime": Value(now),
      "healthy": Value(isWell),
    ]
    switch path {
    case "/livez": break
    case "/healthz":
      body["nodeEligible"] = Value(isNodeEligible)
      isWell = isWell && isNodeEligible && updatedAt != nil
    default: return nil
    }
    return (isWell ? 200 : 503, body)
  }
}
