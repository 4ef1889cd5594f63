import KubeAPI
import KubeKinds
import KubeSchema
import TestKit
import Testing

@testable import Controllers

/// HorizontalPodAutoscalers. The language:
///
/// - `autoscaler` has the spec as JSON in its input, defaults are filled in; there are `pods=N` at first.
/// - `use AMOUNT... [request=AMOUNT]` says what each pod uses of the processor; `?` is a pod without a measurement, `start`
///   one that isn't ready yet.
/// - `at SECONDS` decides at that moment and carries it out: the number of pods, conditions that changed, events.
@Suite("Autoscalers")
struct AutoscalerTranscripts {
  private static let runner = GoldenRunner(folder: "Golden/Autoscaler")

  private struct World {
    var autoscaler: Value = nil
    var replicas: Int64 = 0
    var pods: [PodView] = []
    var metrics: [String: Value] = [:]
    var pace = ScalingPace()
  }

  @Test(arguments: Self.runner.files)
  func transcript(file: String) throws {
    var world = World()
    try Self.runner.run(file) { command in
      switch command.name {
      case "autoscaler":
        world = World()
        world.autoscaler = [
          "metadata": ["name": "web", "namespace": "default"], "spec": try Value(json: Array(command.input.utf8)),
        ]
        let definition = try #require(
          Scheme.builtIn.resource(GroupVersion(group: "autoscaling", version: "v2"), "horizontalpodautoscalers"))
        definition.applyDefaults(&world.autoscaler)
        world.replicas = Int64(command.integer("pods") ?? 1)
        return ""
      case "use":
        Self.use(command, &world)
        return ""
      case "at": return Self.decide(at: Int64(command.arguments[0]) ?? 0, &world)
      default: throw GoldenError(message: "unknown command \(command.name)")
      }
    }
  }

  private static func use(_ command: GoldenCommand, _ world: inout World) {
    let request = command.value("request") ?? "100m"
    world.pods = []
    world.metrics = [:]
    for (index, amount) in command.bareArguments.enumerated() {
      let name = "web-\(index)"
      world.pods.append(
        PodView([
          "metadata": ["name": Value(name)],
          "spec": ["containers": [["name": "main", "resources": ["requests": ["cpu": Value(request)]]]]],
          "status": [
            "phase": amount == "start" ? "Pending" : "Running", "startTime": "1970-01-01T00:00:00Z",
            "conditions": [["type": "Ready", "status": "True", "lastTransitionTime": "1970-01-01T00:00:00Z"]],
          ],
        ]))
      if ["?", "start"].contains(amount) { continue }
      world.metrics[name] = ["window": "10s", "containers": [["name": "main", "usage": ["cpu": Value(amount)]]]]
    }
  }

  private static func decide(at second: Int64, _ world: inout World) -> String {
    // Long after the pods have started.
    let now = Timestamp(secondsSinceEpoch: 10_000 + second)
    let scale: Value = [
      "spec": ["replicas": Value(world.replicas)], "status": ["replicas": Value(world.replicas)],
    ]
    let plan = AutoscalerPlan.decide(
      world.autoscaler, scale: scale, pods: world.pods, metrics: .success(world.metrics), pace: &world.pace, now: now)
    var lines = ["\(world.replicas) -> \(plan.replicas ?? world.replicas)"]
    for condition in AnyObjectView(plan.autoscaler).conditions {
      let type = condition["type"].string ?? ""
      if AnyObjectView(world.autoscaler).condition(type)?["reason"] == condition["reason"] { continue }
      lines.append("\(type)=\(condition["status"].string ?? "") \(condition["reason"].string ?? "")")
    }
    lines += plan.events.map { "\($0.reason): \($0.message)" }
    if let replicas = plan.replicas {
      world.pace.note(change: replicas - world.replicas, at: now)
      world.replicas = replicas
    }
    world.autoscaler = plan.autoscaler
    return lines.joined(separator: "\n")
  }
}
