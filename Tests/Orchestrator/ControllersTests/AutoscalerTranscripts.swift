import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema
import TestKit
import Testing

@testable import Controllers

/// HorizontalPodAutoscalers. The language:
///
/// - `autoscaler` has the spec as JSON in its input, defaults are filled in; there are `pods=N` at first.
/// - `use AMOUNT... [request=AMOUNT]` says what each pod uses of CPU and of memory; `?` is a pod without a measurement, `start`
///   one that isn't ready yet.
/// - `at SECONDS` decides at that moment and carries it out: the number of pods, conditions that changed, events.
///   `selector=TEXT` is the target's, `rival=TEXT` another autoscaler's; `refused` fails the write; `status` prints the counts.
/// - `estimate` is `use`, and prints the recommendation for `pods=N` and a `target=` of 50%, or of one `container=NAME`.
///   Its input is JSON whose `metadata`, `spec` and `status` members replace those of the last pod.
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
      case "at": return Self.decide(command, &world)
      case "estimate": return try Self.estimate(command)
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
          "metadata": ["name": Value(name), "labels": ["app": "web"]],
          "spec": ["containers": [["name": "main", "resources": ["requests": ["cpu": Value(request)]]]]],
          "status": [
            "phase": amount == "start" ? "Pending" : "Running", "startTime": "1970-01-01T00:00:00Z",
            "conditions": [["type": "Ready", "status": "True", "lastTransitionTime": "1970-01-01T00:00:00Z"]],
          ],
        ]))
      if ["?", "start"].contains(amount) { continue }
      world.metrics[name] = [
        "window": "10s500ms",
        "containers": [["name": "main", "usage": ["cpu": Value(amount), "memory": Value(amount)]]],
      ]
    }
  }

  private static func estimate(_ command: GoldenCommand) throws -> String {
    var world = World()
    use(command, &world)
    if !command.input.isEmpty {
      var pod: Value = world.pods.removeLast().object
      for part in try Value(json: command.input).members {
        for field in part.value.members { pod[part.key][field.key] = field.value }
      }
      world.pods.append(PodView(pod))
    }
    let text: String = command.value("target") ?? "50%"
    let target: UsageEstimate.Target =
      text.hasSuffix("%") ? .percentOfRequests(Int64(text.dropLast()) ?? 0) : .amount(try Quantity(text))
    do {
      let estimate = try UsageEstimate.make(
        "cpu", container: command.value("container"), target: target,
        current: Int64(command.integer("pods") ?? world.pods.count), pods: world.pods, metrics: world.metrics,
        tolerance: ScalingTolerance(behavior: nil), now: Timestamp(secondsSinceEpoch: 3_600))
      return "\(estimate.replicas) pods for " + (estimate.percent.map { "\($0)%" } ?? "\(estimate.average)m")
    } catch {
      return error.message
    }
  }

  private static func decide(_ command: GoldenCommand, _ world: inout World) -> String {
    let second: Int64 = Int64(command.arguments[0]) ?? 0
    // Long after the pods have started.
    let now = Timestamp(secondsSinceEpoch: 10_000 + second)
    let scale: Value = [
      "spec": ["replicas": Value(world.replicas)], "status": ["replicas": Value(world.pods.count)],
    ]
    var selectors = AutoscalerSelectors()
    _ = selectors.claim(command.value("rival") ?? "app=db", for: ObjectKey(namespace: "default", name: "rival")) { _ in
      []
    }
    let (pods, problem) = selectors.claim(command.value("selector") ?? "app=web", for: ObjectKey(world.autoscaler)) {
      _ in
      world.pods
    }
    var plan = AutoscalerPlan.decide(
      world.autoscaler, scale: scale, pods: pods, problem: problem, metrics: .success(world.metrics), pace: &world.pace,
      now: now)
    plan.finishRescale(failure: command.has("refused") ? "forbidden" : nil)
    if command.has("refused") { plan.replicas = nil }
    var lines = ["\(world.replicas) -> \(plan.replicas ?? world.replicas)"]
    for condition in AnyObjectView(plan.autoscaler).conditions {
      let type = condition["type"].string ?? ""
      if AnyObjectView(world.autoscaler).condition(type)?["reason"] == condition["reason"] { continue }
      lines.append("\(type)=\(condition["status"].string ?? "") \(condition["reason"].string ?? "")")
    }
    lines += plan.events.map { "\($0.reason): \($0.message)" }
    if command.has("status") {
      var status: Value = plan.autoscaler["status"]
      status.remove("conditions")
      lines.append(status.jsonString)
    }
    if let replicas = plan.replicas {
      world.pace.note(change: replicas - world.replicas, at: now)
      world.replicas = replicas
    }
    world.autoscaler = plan.autoscaler
    return lines.joined(separator: "\n")
  }
}
