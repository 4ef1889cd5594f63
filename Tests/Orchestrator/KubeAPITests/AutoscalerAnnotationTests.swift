import KubeAPI
import Testing

@testable import CommonKinds

/// In autoscaling/v1, an annotation holds the metrics that can scale to zero.
@Suite struct AutoscalerAnnotationTests {
  private func autoscaler(_ metric: String) -> Value {
    ["metadata": ["annotations": [AutoscalerConversion.metricsKey: Value("[\(metric)]")]], "spec": ["minReplicas": 0]]
  }

  @Test(arguments: [
    (
      #"{"external": {"metricName": "q", "metricSelector": {"matchLabels": {"a": "b"}}, "targetValue": "5"}}"#,
      #"{"external": {"metric": {"name": "q", "selector": {"matchLabels": {"a": "b"}}},"#
        + #" "target": {"type": "Value", "value": "5"}}}"#
    ),
    (
      #"{"object": {"target": {"kind": "K"}, "metricName": "q", "targetValue": "0", "averageValue": "2"}}"#,
      #"{"object": {"describedObject": {"kind": "K"}, "metric": {"name": "q"},"#
        + #" "target": {"type": "AverageValue", "averageValue": "2"}}}"#
    ),
    (
      #"{"resource": {"name": "memory", "targetAverageUtilization": 50}}"#,
      #"{"resource": {"name": "memory", "target": {"type": "Utilization", "averageUtilization": 50}}}"#
    ),
  ])
  func `a metric may have the fields of either version`(first: String, second: String) throws {
    for text in [first, second] {
      #expect(try AutoscalerConversion.toSecond(autoscaler(text))["spec"]["metrics"] == [Value(json: second)])
    }
  }

  @Test func `another metric is a new generation`() {
    let strategy = HorizontalPodAutoscalerVersion1Strategy(version: .newest)
    let old: Value = autoscaler(#"{"type": "Object"}"#)
    #expect(strategy.changesGeneration(autoscaler(#"{"type": "External"}"#), from: old))
    #expect(!strategy.changesGeneration(autoscaler(#"{"type":"Object"}"#), from: old))
  }
}
