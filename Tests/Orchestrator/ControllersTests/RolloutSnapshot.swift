import KubeAPI
import TestKit

@testable import Controllers

/// One decision about a Deployment in a given state.
///
/// The command takes the words of `apply`, and also `ending`, `revision=N`, the last status as `was=TOTAL/UPDATED/AVAILABLE`,
/// and `progress=REASON` as of `ago=SECONDS`. Each input line is a ReplicaSet, in order of revision:
/// `IMAGE SIZE [pods=N] [available=N] [desired=TEXT] [max=TEXT] [failure=REASON] [ending] [unobserved]`.
/// With `observed`, the last status is of this generation. With `dip=FIELD`, a count of the first ReplicaSet fell and rose
/// again since then. `then-edit` adds a second decision, for the next generation.
enum RolloutSnapshot {
  static func decide(_ command: GoldenCommand) -> String {
    var world = RolloutWorld()
    world.apply(command)
    var sets: [String: Value] = [:]
    for line in command.input.split(separator: "\n") {
      sets["\(sets.count + 1)"] = replicaSet(
        GoldenCommand(text: String(line)), revision: sets.count + 1, of: world.view)
    }
    var deployment: Value = world.deployment
    deployment["metadata"]["annotations"][DeploymentPlan.revisionKey] = Value(
      command.value("revision") ?? "\(sets.count)")
    if command.has("ending") { deployment["metadata"]["deletionTimestamp"] = Value(world.now) }
    if command.has("observed") { deployment["status"]["observedGeneration"] = Value(world.view.generation) }
    let counts: [Int] = (command.value("was") ?? "").split(separator: "/").compactMap { Int($0) }
    for (field, count) in zip(["replicas", "updatedReplicas", "availableReplicas"], counts) {
      deployment["status"][field] = Value(count)
    }
    if let reason = command.value("progress") {
      let time: Timestamp = world.now.adding(.seconds(-(command.integer("ago") ?? 0)))
      deployment.setCondition(
        "Progressing", status: reason == "ProgressDeadlineExceeded" ? "False" : "True", reason: reason, message: "",
        now: time, extra: ["lastUpdateTime": Value(time)])
    }
    world.restore(deployment: deployment, sets: sets)
    var lines: [String] = []
    if let rollback = AnnotatedRollback(world.view, sets.values.map(ReplicaSetView.init)) {
      world.restore(deployment: rollback.deployment, sets: sets)
      lines = [rollback.event.message, world.view.annotations.jsonString]
    }
    var changes = CountChanges()
    if let field = command.value("dip"), let set = sets["1"] {
      var dipped: Value = set
      dipped["status"][field] = 0
      changes = CountChanges(from: set, to: dipped)
      changes.formUnion(CountChanges(from: dipped, to: set))
    }
    let (steps, seconds) = world.stepDeployment(after: changes)
    lines += steps
    if command.has("then-edit") {
      world.apply(GoldenCommand(text: "apply history=7"))
      lines += ["edit"] + world.stepDeployment().lines
    }
    if command.value("was") != nil {
      lines.append(world.conditions)
      if let seconds { lines.append("again after \(seconds) s") }
    }
    if command.value("revision") != nil { lines.append("revision \(Rollout.revision(world.deployment))") }
    return lines.isEmpty ? "nothing" : lines.joined(separator: "\n")
  }

  private static func replicaSet(_ words: GoldenCommand, revision: Int, of deployment: DeploymentView) -> Value {
    let (name, size): (Value, Int) = (Value("\(revision)"), Int(words.arguments[0]) ?? 0)
    var set: Value = ["metadata": ["name": name, "uid": name], "spec": ["template": deployment.template]]
    set["metadata"]["annotations"][DeploymentPlan.revisionKey] = name
    set["metadata"]["annotations"][DeploymentPlan.desiredKey] = Value(words.value("desired"))
    set["metadata"]["annotations"][DeploymentPlan.maximumKey] = Value(words.value("max"))
    if words.has("ending") { set["metadata"]["deletionTimestamp"] = Value(Timestamp.distantPast) }
    if words.has("unobserved") { set["metadata"]["generation"] = 1 }
    set["spec"]["replicas"] = Value(size)
    set["spec"]["template"]["spec"]["containers"][0]["image"] = Value(words.name)
    set["status"]["replicas"] = Value(words.integer("pods") ?? size)
    set["status"]["availableReplicas"] = Value(words.integer("available") ?? size)
    if let reason = words.value("failure") {
      let time = Timestamp(secondsSinceEpoch: 1_000_000)
      set.setCondition("ReplicaFailure", status: "True", reason: reason, message: "", now: time)
    }
    return set
  }
}
