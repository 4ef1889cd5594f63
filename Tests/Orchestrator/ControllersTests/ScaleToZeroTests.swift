import KubeAPI
import Testing

@testable import Controllers

@Suite struct ScaleToZeroTests {
  /// An autoscaler that wants a pod for every ten of an external metric, and its target.
  private struct World {
    var autoscaler: Value = [
      "metadata": ["name": "web", "generation": 2],
      "spec": [
        "minReplicas": 0, "maxReplicas": 9,
        "metrics": [["type": "External", "external": ["metric": ["name": "q"], "target": ["value": "10"]]]],
      ],
    ]
    var replicas: Int64 = 1
    var version: KubernetesVersion = .newest
    var pace: ScalingPace = ScalingPace()
    var now: Timestamp = Timestamp(secondsSinceEpoch: 1_000)

    init() {
      autoscaler["spec"]["behavior"] = [
        "scaleDown": [
          "stabilizationWindowSeconds": 0, "policies": [["type": "Percent", "value": 100, "periodSeconds": 15]],
        ]
      ]
    }

    func reason(_ type: String) -> Value? { AnyObjectView(autoscaler).condition(type)?["reason"] }

    /// - Parameters:
    ///   - metric: nil if the adapter fails.
    ///   - crashes: whether the controller stops right after it has announced a zero.
    mutating func pass(_ metric: Int?, after seconds: Int = 15, isReady: Bool = true, crashes: Bool = false) {
      now = now.adding(.seconds(seconds))
      var pod: Value = ["status": ["phase": "Running"]]
      pod.setCondition("Ready", status: isReady ? "True" : "False", reason: "", message: "", now: now)
      let size: Value = ["replicas": Value(replicas)]
      let items: [Value] = metric.map { [["value": Value("\($0)")]] } ?? []
      var plan: AutoscalerPlan = .decide(
        autoscaler, scale: ["spec": size, "status": size], pods: Array(repeating: PodView(pod), count: Int(replicas)),
        metrics: .success([:]), answers: [0: .success(items)], pace: &pace, version: version, now: now)
      if !(plan.announceZero() && crashes) {
        plan.finishRescale(failure: nil)
        replicas = plan.replicas ?? replicas
      }
      autoscaler = plan.autoscaler
    }
  }

  @Test func `goes to zero and back`() {
    var world: World = World()
    world.pass(0)
    #expect(world.replicas == 0 && world.reason("ScaledToZero") == "ScaledToZero")
    world.pass(nil)
    world.pass(0)
    #expect(world.replicas == 0 && world.reason("ScalingActive") == "ValidMetricFound")
    world.pass(25)
    #expect(world.replicas == 3 && world.reason("ScaledToZero") == "NotScaledToZero")
    let status: Value = world.autoscaler["status"]
    #expect(([status] + status["conditions"].elements).allSatisfy { $0["observedGeneration"] == 2 })
  }

  @Test func `a user's zero stays, also after the user has ended the autoscaler's`() {
    var world: World = World()
    world.pass(0)
    world.replicas = 2
    world.pass(10)
    world.replicas = 0
    world.pass(50)
    #expect(world.replicas == 0 && world.reason("ScalingActive") == "ScalingDisabled")
  }

  @Test(arguments: [0, nil] as [Int?]) func `a raised minimum ends the zero`(metric: Int?) {
    var world: World = World()
    world.pass(0)
    world.autoscaler["spec"]["minReplicas"] = 6
    world.pass(metric)
    #expect(world.replicas == 6 && world.reason("ScaledToZero") == "NotScaledToZero")
  }

  @Test(arguments: [(15, 2), (300, 0)]) func `an announcement covers a late write`(delay: Int, replicas: Int64) {
    var world: World = World()
    world.pass(0, crashes: true)
    world.pass(10, after: delay)
    world.replicas = 0
    world.pass(20)
    #expect(world.replicas == replicas)
  }

  @Test func `a pod that is starting stays while there is demand`() {
    var world: World = World()
    world.pass(50, isReady: false)
    #expect(world.replicas == 1)
  }

  @Test func `a controller that has missed the raise goes by the autoscaler's generation`() {
    var autoscaler: Value = World().autoscaler
    #expect(ScaledToZero.rules(for: autoscaler, served: .v136).has(.hpaScaleToZero))
    autoscaler["metadata"].remove("generation")
    #expect(ScaledToZero.rules(for: autoscaler, served: .v136) == .v136)
  }

  @Test func `older versions write none of the new fields`() {
    var world: World = World()
    world.version = .v136
    world.autoscaler["spec"]["minReplicas"] = 1
    world.pass(30)
    #expect(world.replicas == 3 && world.reason("ScaledToZero") == nil)
    #expect(!world.autoscaler["status"].jsonString.contains("observedGeneration"))
  }
}
