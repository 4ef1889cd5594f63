import KubeAPI
import KubeClient
import Synchronization

/// The autoscaler controller's Prometheus metrics, under kube-controller-manager's names.
final class AutoscalerMetrics: Sendable {
  private typealias Family = ComponentMetrics.Family

  private static let passes: Family = family("reconciliations_total", "Passes over an autoscaler.")
  private static let passTime: Family = family("reconciliation_duration_seconds", "How long a pass took.")
  private static let proposals: Family = family("metric_computation_total", "Metrics that were evaluated.")
  private static let proposalTime: Family = family("metric_computation_duration_seconds", "How long metrics took.")
  private static let count: Family = family("num_horizontal_pod_autoscalers", "Autoscalers in the cluster.")
  private static let desired: Family = family("desired_replicas", "The size that an autoscaler last chose.")

  private let registry: ComponentMetrics
  /// The autoscalers that have had a pass and still exist.
  private let known: Mutex<Set<ObjectKey>> = Mutex([])

  init(_ registry: ComponentMetrics = .shared) {
    self.registry = registry
    registry.follow(Self.count) { [weak self] in self?.known.withLock { $0.count } ?? 0 }
  }

  /// - Parameter duration: the time for all metrics of the autoscaler, which are fetched together.
  func noteProposals(of plan: AutoscalerPlan, duration: Duration) {
    for proposal in plan.proposals {
      let outcome = Self.labels(proposal.replicas, in: plan, hasFailed: proposal.replicas == nil)
      registry.count(Self.proposals, outcome + [("metric_type", proposal.type)])
      registry.observe(Self.proposalTime, outcome + [("metric_type", proposal.type)], duration)
    }
  }

  func notePass(_ plan: AutoscalerPlan, isStatusWritten: Bool, duration: Duration) {
    let key: ObjectKey = ObjectKey(plan.autoscaler)
    // Each warning reports a failure, also where the other metrics were enough for a decision.
    let hasFailed: Bool = !isStatusWritten || plan.events.contains(where: \.isWarning)
    let labels: [(String, String)] = Self.labels(plan.reached, in: plan, hasFailed: hasFailed)
    registry.count(Self.passes, labels)
    registry.observe(Self.passTime, labels, duration)
    known.withLock { _ = $0.insert(key) }
    if let size: Int64 = plan.reached { registry.set(Self.desired, Self.labels(key), to: Int(size)) }
  }

  func forget(_ key: ObjectKey) {
    known.withLock { _ = $0.remove(key) }
    registry.forget(Self.desired, Self.labels(key))
  }

  /// A former leader must not report its last sizes beside the new leader's.
  func forgetAll() { for key in known.withLock({ $0 }) { forget(key) } }

  private static func family(_ name: String, _ help: String) -> Family {
    Family("horizontal_pod_autoscaler_controller_" + name, help)
  }

  private static func labels(_ key: ObjectKey) -> [(String, String)] {
    [("hpa_name", key.name), ("namespace", key.namespace)]
  }

  private static func labels(_ size: Int64?, in plan: AutoscalerPlan, hasFailed: Bool) -> [(String, String)] {
    let current: Int64 = plan.autoscaler["status"]["currentReplicas"].integer ?? 0
    let size: Int64 = size ?? current
    let action: String = size == current ? "none" : size > current ? "scale_up" : "scale_down"
    return [("action", action), ("error", hasFailed ? "internal" : "none")]
  }
}
