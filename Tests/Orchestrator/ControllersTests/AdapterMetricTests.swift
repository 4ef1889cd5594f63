import KubeAPI
import Synchronization
import Testing

@testable import Controllers

@Suite struct AdapterMetricTests {
  private let spec: Value = ["type": "External", "external": ["metric": ["name": "queue"], "target": ["value": "10"]]]

  @Test(arguments: [(0, "30", 3), (2, "30", 6), (2, "10500m", 2)])
  func `a target value scales the ready pods`(current: Int, value: String, expected: Int) throws {
    let ready = PodView(["status": ["phase": "Running", "conditions": [["type": "Ready", "status": "True"]]]])
    let reading = try #require(AdapterMetric(spec, namespace: "shop")).read(
      .success([["value": Value(value)]]), scale: ["spec": ["replicas": Value(current)]],
      pods: Array(repeating: ready, count: current), tolerance: ScalingTolerance(behavior: nil), now: .distantPast)
    #expect(reading.replicas == expected)
    #expect(reading.name == "external metric queue(nil)")
  }

  @Test func `a slow metric doesn't delay the next`() async {
    let started = Mutex(0)
    let answers = await AdapterMetric.fetchAll(of: AnyObjectView(["spec": ["metrics": [spec, spec]]])) { _ in
      started.withLock { $0 += 1 }
      while started.withLock({ $0 }) < 2, !Task.isCancelled { await Task.yield() }
      return .success(Task.isCancelled ? [] : [true])
    }
    #expect(answers.values.compactMap { try? $0.get() } == [[true], [true]])
  }
}
