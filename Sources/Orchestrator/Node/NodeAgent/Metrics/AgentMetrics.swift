import HostEnvironment
import KubeClient
import Prometheus

/// What the agent counts of its own work, under kubelet's names. Source: Kubernetes, "Kubernetes Metrics Reference".
enum AgentMetrics {
  private static let metrics = ComponentMetrics.shared

  /// Counts and times a call to the runtime.
  ///
  /// - Parameter type: CRI's name for it, such as `start_container`.
  static func operation<Result>(
    _ type: String, isolation: isolated (any Actor)? = #isolation, _ work: () async throws -> Result
  ) async rethrows -> Result {
    let labels = [("operation_type", type)]
    let start = MonotonicTime.now
    var errors = 1
    defer {
      metrics.count(.init("kubelet_runtime_operations_total", "Calls to the runtime."), labels)
      metrics.count(
        .init("kubelet_runtime_operations_errors_total", "Failed calls to the runtime."), labels, by: errors)
      metrics.observe(
        .init("kubelet_runtime_operations_duration_seconds", "Duration of calls to the runtime."), labels, .now - start)
    }
    let result = try await work()
    errors = 0
    return result
  }

  static func observePodStart(_ duration: Duration) {
    metrics.observe(
      .init("kubelet_pod_start_duration_seconds", "Time from first seeing a pod until it runs."), [], duration)
  }

  static func observePodSync(_ duration: Duration) {
    metrics.observe(
      .init("kubelet_pod_worker_duration_seconds", "Duration of one pod sync."),
      [("operation_type", "sync")], duration)
  }

  static func observeVolumes(_ duration: Duration, hasFailed: Bool) {
    let labels = [("operation_name", "volume_mount"), ("status", hasFailed ? "fail-unknown" : "success")]
    metrics.observe(
      .init("storage_operation_duration_seconds", "How long a pod's volumes took to prepare."), labels, duration)
    metrics.count(
      .init("storage_operation_errors_total", "Failed volume setups."), [labels[0]], by: hasFailed ? 1 : 0)
  }

  static func countEviction(_ signal: EvictionSignal) {
    metrics.count(.init("kubelet_evictions", "Pods evicted under pressure."), [("eviction_signal", signal.rawValue)])
  }

  static func countPreemption(for resource: String) {
    metrics.count(.init("kubelet_preemptions", "Pods preempted for critical pods."), [("preemption_signal", resource)])
  }

  static func countRejection(_ reason: String) {
    // Users name extended resources, so these share a label.
    let label: String = reason.contains("/") || reason.hasPrefix("OutOfhugepages") ? "OutOfExtendedResources" : reason
    metrics.count(.init("kubelet_admission_rejections_total", "Pods that the node refused."), [("reason", label)])
  }

  /// The labels of `prober_probe_total`.
  static func probeLabels(
    _ kind: ProbeKind, _ outcome: ProbeTracker.Outcome, container: String, of pod: PodManifest
  ) -> String {
    let result =
      switch outcome {
      case .success, .warning: "successful"
      case .failure: "failed"
      case .unknown: "unknown"
      }
    return PrometheusText.labels([
      ("container", container), ("namespace", pod.namespace), ("pod", pod.name), ("pod_uid", pod.uid),
      ("probe_type", kind.title), ("result", result),
    ])
  }
}
