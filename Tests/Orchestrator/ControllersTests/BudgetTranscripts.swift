import KubeAPI
import TestKit
import Testing

@testable import Controllers

/// Disruption budgets. A pod is `NAME [phase=PHASE] [owner=UID|none] [ending] [evicted=SECONDS ago] [reason=REASON]`, and ready.
///
/// - `budget [minAvailable=N] [maxUnavailable=N]` has a pod on each input line. Every owner wants three pods.
/// - `pod ...` prints when the pod's `DisruptionTarget` is reset.
@Suite struct BudgetTranscripts {
  private static let runner = GoldenRunner(folder: "Golden/Budgets")
  private let now = Timestamp(secondsSinceEpoch: 1_000)

  @Test(arguments: Self.runner.files)
  func transcript(file: String) throws {
    try Self.runner.run(file) { command in
      if command.name == "budget" { return decide(command) }
      return StaleDisruptionController.timeLeft(for: pod(command), now: now).map { "in \($0.components.seconds) s" }
        ?? "never"
    }
  }

  private func decide(_ command: GoldenCommand) -> String {
    let pods: [PodView] = command.input.split(separator: "\n").map { pod(GoldenCommand(text: String($0))) }
    var budget: Value = ["spec": ["selector": [:]]]
    for field in ["minAvailable", "maxUnavailable"] {
      if let text = command.value(field) { budget["spec"][field] = Int(text).map { Value($0) } ?? Value(text) }
    }
    for pod in pods {
      guard let eviction = pod.condition("DisruptionTarget") else { continue }
      budget["status"]["disruptedPods"][pod.name] = eviction["lastTransitionTime"]
    }
    var plan = DisruptionPlan.decide(AnyObjectView(budget), pods: pods, now: now) { ($0.uid, 3) }
    for field in ["conditions", "observedGeneration"] { plan.status.remove(field) }
    var lines: [String] = [plan.status.jsonString] + plan.events.map(\.reason)
    lines += plan.overdue.map { "\($0) was not deleted" }
    if let seconds = plan.checkAgainAfter { lines.append("again after \(seconds) s") }
    return lines.joined(separator: "\n")
  }

  private func pod(_ words: GoldenCommand) -> PodView {
    var pod: Value = ["metadata": ["name": Value(words.name)]]
    pod["status"]["phase"] = Value(words.value("phase") ?? "Running")
    pod.setCondition("Ready", status: "True", reason: "", message: "", now: now)
    if words.has("ending") { pod["metadata"]["deletionTimestamp"] = Value(now) }
    if case let owner = words.value("owner") ?? "web", owner != "none" {
      pod["metadata"]["ownerReferences"] = [
        OwnerReference(apiVersion: "v1", kind: "Set", name: owner, uid: owner).value
      ]
    }
    if let seconds = words.integer("evicted") {
      pod.setCondition(
        "DisruptionTarget", status: "True", reason: words.value("reason") ?? "", message: "",
        now: now.adding(.seconds(-seconds)))
    }
    return PodView(pod)
  }
}
