import KubeAPI
import KubeClient
import Synchronization

/// The StatefulSet controller's Prometheus metrics, under kube-controller-manager's names.
final class StatefulSetMetrics: Sendable {
  private static let allowed: ComponentMetrics.Family = ComponentMetrics.Family(
    "statefulset_controller_statefulset_max_unavailable", "Pods that may be unavailable during a rolling update.")
  private static let unavailable: ComponentMetrics.Family = ComponentMetrics.Family(
    "statefulset_controller_statefulset_unavailable_replicas", "Wanted pods that are missing or unavailable.")

  private let registry: ComponentMetrics
  /// The pod management policy of each set that has series.
  private let policies: Mutex<[ObjectKey: String]> = Mutex([:])

  init(_ registry: ComponentMetrics = .shared) { self.registry = registry }

  func note(_ plan: StatefulSetPlan, of set: Value) {
    let (key, policy): (ObjectKey, String) = (ObjectKey(set), set["spec"]["podManagementPolicy"].string ?? "")
    // A set that was recreated may have another policy.
    if policies.withLock({ $0[key] }) != policy { forget(key) }
    policies.withLock { $0[key] = policy }
    registry.set(Self.allowed, Self.labels(key, policy), to: Int(plan.maxUnavailable))
    registry.set(Self.unavailable, Self.labels(key, policy), to: Int(plan.unavailable))
  }

  func forget(_ key: ObjectKey) {
    guard let policy: String = policies.withLock({ $0.removeValue(forKey: key) }) else { return }
    for family in [Self.allowed, Self.unavailable] { registry.forget(family, Self.labels(key, policy)) }
  }

  /// A former leader must not report its last counts beside the new leader's.
  func forgetAll() { for key in policies.withLock({ Array($0.keys) }) { forget(key) } }

  private static func labels(_ key: ObjectKey, _ policy: String) -> [(String, String)] {
    [("pod_management_policy", policy), ("statefulset_name", key.name), ("statefulset_namespace", key.namespace)]
  }
}
