import KubeAPI
import KubeClient
import Prometheus
import Testing

@testable import Controllers

@Suite("The autoscaler controller's metrics")
struct AutoscalerMetricsTests {
  @Test func `count each outcome, and forget an autoscaler's size with it`() throws {
    let registry = ComponentMetrics()
    let metrics = AutoscalerMetrics(registry)
    let autoscaler = try Value(
      json: """
        {"metadata": {"name": "web", "namespace": "shop"},
          "spec": {"minReplicas": 2, "maxReplicas": 4, "metrics": [{"type": "Resource"}]}}
        """)
    for (size, failure): (Value, String?) in [(1, nil), (9, nil), (1, "forbidden"), (3, nil)] {
      var pace = ScalingPace()
      var plan = AutoscalerPlan.decide(
        autoscaler, scale: ["spec": ["replicas": size]], pods: [], metrics: .success([:]), pace: &pace, now: .now)
      metrics.noteProposals(of: plan, duration: .zero)
      plan.finishRescale(failure: failure)
      metrics.notePass(plan, isStatusWritten: true, duration: .zero)
    }
    func samples() -> [String] {
      let prefix = "horizontal_pod_autoscaler_controller_"
      return registry.page.text.split(separator: "\n").filter { $0.hasPrefix(prefix) && !$0.contains("_seconds_") }
        .map { String($0.dropFirst(prefix.count)) }
    }
    let counters: [String] = [
      #"metric_computation_total{action="none",error="internal",metric_type="Resource"} 1"#,
      #"reconciliations_total{action="none",error="internal"} 2"#,
      #"reconciliations_total{action="scale_down",error="none"} 1"#,
      #"reconciliations_total{action="scale_up",error="none"} 1"#,
    ]
    let gauges = [#"desired_replicas{hpa_name="web",namespace="shop"} 4"#, "num_horizontal_pod_autoscalers 1"]
    #expect(samples() == counters + gauges)
    metrics.forgetAll()
    #expect(samples() == counters + ["num_horizontal_pod_autoscalers 0"])
  }
}
