import KubeClient
import Prometheus

/// The results and durations of one pod's probes, by their labels. The series end with the pod's worker.
struct ProbeMetrics: Sendable {
  /// The default buckets of Prometheus' clients, which kubelet uses here.
  private static let bounds: [Double] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10]

  private var counts: [String: Int] = [:]
  private var durations: [String: MetricHistogram] = [:]

  /// Only a successful probe is timed, as under kubelet.
  mutating func record(
    _ kind: ProbeKind, _ outcome: ProbeTracker.Outcome, _ duration: Duration, container: String, of pod: PodManifest
  ) {
    counts[AgentMetrics.probeLabels(kind, outcome, container: container, of: pod), default: 0] += 1
    guard outcome.isSuccess else { return }
    let labels: String = PrometheusText.labels([
      ("container", container), ("namespace", pod.namespace), ("pod", pod.name), ("probe_type", kind.title),
    ])
    durations[labels, default: MetricHistogram(bounds: Self.bounds)].add(duration)
  }

  /// - Parameter pods: a pod's durations replace those of an earlier pod with its name, since a series has no UID.
  static func page(of pods: [ProbeMetrics]) -> String {
    var page: PrometheusText = PrometheusText()
    var durations: [String: MetricHistogram] = [:]
    page.family("prober_probe_total", "counter", "Probes of containers, by their result.")
    for pod in pods {
      for (labels, count) in pod.counts.sorted(by: { $0.key < $1.key }) {
        page.sample("prober_probe_total", labels, "\(count)")
      }
      durations.merge(pod.durations) { $1 }
    }
    page.family("prober_probe_duration_seconds", "histogram", "Duration of successful probes.")
    for (labels, histogram) in durations.sorted(by: { $0.key < $1.key }) {
      histogram.write("prober_probe_duration_seconds", labels, to: &page)
    }
    return page.text
  }
}
