import HostEnvironment
import KubeAPI
import KubeClient

/// What the scheduler counts, under the names of Kubernetes' one.
enum SchedulerMetrics {
  private static let metrics = ComponentMetrics.shared
  private static let attempts = ComponentMetrics.Family(
    "scheduler_schedule_attempts_total", "Attempts to place pods, by their result.")
  private static let duration = ComponentMetrics.Family(
    "scheduler_scheduling_attempt_duration_seconds", "Duration of a scheduling attempt.")
  private static let preemptions = ComponentMetrics.Family(
    "scheduler_preemption_attempts_total", "Preemption attempts.")
  private static let victims = ComponentMetrics.Family(
    "scheduler_preemption_victims_total", "Preempted pods.")
  private static let pending = ComponentMetrics.Family(
    "scheduler_pending_pods",
    "Pending pods: active, unschedulable or gated.")

  /// Kept under the scheduling loop's own lock.
  struct Durations {
    private var firstAttempts: [ObjectKey: MonotonicTime] = [:]
    fileprivate var decisions: MetricHistogram = MetricHistogram()
    fileprivate var pods: MetricHistogram = MetricHistogram()

    mutating func decided(_ pod: ObjectKey, since start: MonotonicTime) {
      decisions.add(MonotonicTime.now - start)
      if let earlier = firstAttempts.updateValue(start, forKey: pod) { firstAttempts[pod] = earlier }
    }

    mutating func finished(_ pod: ObjectKey, isBound: Bool) {
      if let start = firstAttempts.removeValue(forKey: pod), isBound { pods.add(MonotonicTime.now - start) }
    }
  }

  static func followDurations(_ read: @escaping @Sendable () -> Durations) {
    metrics.followHistogram(.init("scheduler_scheduling_algorithm_duration_seconds", "Time to choose a node.")) {
      read().decisions
    }
    metrics.followHistogram(
      .init("scheduler_pod_scheduling_sli_duration_seconds", "Time from a pod's first attempt to its binding.")
    ) {
      read().pods
    }
  }

  static func attempted(isPlaced: Bool, _ time: Duration) {
    let labels = [
      ("profile", PodScheduler.name), ("result", isPlaced ? "scheduled" : "unschedulable"),
    ]
    metrics.count(attempts, labels)
    metrics.observe(duration, labels, time)
  }

  static func preempted(_ count: Int) {
    metrics.count(preemptions)
    metrics.count(victims, by: count)
  }

  static func followPending(
    active: @escaping @Sendable () -> Int, unschedulable: @escaping @Sendable () -> Int,
    gated: @escaping @Sendable () -> Int
  ) {
    metrics.follow(pending, [("queue", "active")], active)
    metrics.follow(pending, [("queue", "unschedulable")], unschedulable)
    metrics.follow(pending, [("queue", "gated")], gated)
  }
}
