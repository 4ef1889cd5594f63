import KubeAPI
import TestKit
import Testing

@testable import Controllers

/// Single decisions about a Job, at second 1000.
///
/// `decide [deleted] [lagging] [target=TYPE] [succeeded=N] [done=INDEXES]` has the spec as its first line of input, and a pod on each further
/// line: `NAME PHASE [deleted] [released] [unbound] [disrupted] [index=N] [failures=N] [ignored=N] [restarts=N] [code=N]`,
/// and the times `[created=S] [ready=S] [ended=S] [sidecarEnded=S]`.
@Suite struct JobDecisionTranscripts {
  private static let runner = GoldenRunner(folder: "Golden/JobDecisions")

  @Test(arguments: Self.runner.files)
  func transcript(file: String) throws { try Self.runner.run(file, Self.decide) }

  private static func time(_ seconds: Int?) -> Value {
    seconds.map { Value(Timestamp(secondsSinceEpoch: Int64($0))) } ?? .null
  }

  private static func decide(_ command: GoldenCommand) throws -> String {
    let lines = command.input.split(separator: "\n").map(String.init)
    var job: Value = ["spec": try Value(json: lines[0])]
    if command.has("deleted") { job["metadata"]["deletionTimestamp"] = time(0) }
    if let type = command.value("target") {
      job["status"]["conditions"] = [["type": Value(type), "status": "True", "reason": "Earlier"]]
    }
    if let count = command.integer("succeeded") { job["status"]["succeeded"] = Value(count) }
    job["status"]["completedIndexes"] = Value(command.value("done"))
    let pods = lines.dropFirst().map { pod(GoldenCommand(text: $0)) }
    let plan = JobPlan.decide(
      JobView(job), pods: pods, hasAllPods: !command.has("lagging"), now: Timestamp(secondsSinceEpoch: 1_000))
    let created: [String] = plan.create.map { index in
      let notes = JobPods.pod(of: JobView(job), index: index, pods: pods)["metadata"]["annotations"]
      return index == nil ? "pod" : notes.members.compactMap(\.value.string).joined(separator: "/")
    }
    let noted = plan.status["uncountedTerminatedPods"]
    let conditions: [String] = plan.status["conditions"].elements.map {
      "\($0["type"].string!):\($0["reason"].string!)"
    }
    var parts: [String] = []
    func add(_ verb: String, _ words: [String]) {
      if !words.isEmpty { parts.append(verb + " " + words.joined(separator: " ")) }
    }
    add("succeeded", noted["succeeded"].strings)
    add("failed", noted["failed"].strings)
    add("failed indexes", (plan.status["failedIndexes"].string ?? "").split(separator: ",").map(String.init))
    add("release", plan.release)
    add("delete", plan.delete)
    add("drop", plan.drop)
    add("create", created)
    add("wait", plan.checkAgainAfter.map { ["\($0)"] } ?? [])
    add("conditions", conditions)
    add("events", plan.events.map(\.reason))
    return parts.isEmpty ? "nothing" : parts.joined(separator: "; ")
  }

  private static func pod(_ words: GoldenCommand) -> PodView {
    var metadata: Value = ["name": Value(words.name), "uid": Value(words.name)]
    metadata["creationTimestamp"] = time(words.integer("created") ?? 0)
    if words.has("deleted") { metadata["deletionTimestamp"] = time(0) }
    if !words.has("released") { metadata["finalizers"] = [Value(JobPlan.finalizer)] }
    for (word, key) in [
      "index": "completion-index", "failures": "index-failure-count", "ignored": "index-ignored-failure-count",
    ] {
      metadata["annotations"]["batch.kubernetes.io/job-" + key] = Value(words.value(word))
    }
    var pod: Value = ["metadata": metadata, "status": ["phase": Value(words.arguments[0])]]
    if !words.has("unbound") { pod["spec"]["nodeName"] = "node" }
    if words.has("disrupted") { pod["status"]["conditions"].append(["type": "DisruptionTarget", "status": "True"]) }
    if let since = words.integer("ready") {
      pod["status"]["conditions"].append(["type": "Ready", "status": "True", "lastTransitionTime": time(since)])
    }
    var container: Value = ["name": "main", "restartCount": Value(words.integer("restarts") ?? 0)]
    container["state"]["terminated"] = [
      "exitCode": Value(words.integer("code") ?? 0), "finishedAt": time(words.integer("ended")),
    ]
    pod["status"]["containerStatuses"] = [container]
    if let end = words.integer("sidecarEnded") {
      pod["spec"]["initContainers"] = [["name": "side", "restartPolicy": "Always"]]
      pod["status"]["initContainerStatuses"] = [["name": "side", "state": ["terminated": ["finishedAt": time(end)]]]]
    }
    return PodView(pod)
  }
}
