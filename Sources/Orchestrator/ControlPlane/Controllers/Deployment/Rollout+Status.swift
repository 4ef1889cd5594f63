import KubeAPI

extension Rollout {
  static func sum(_ sets: [ReplicaSetView], _ field: String) -> Int64 {
    sets.reduce(0) { $0 + ($1.object["status"][field].integer ?? 0) }
  }

  /// Whether all pods are new ones and available.
  var isComplete: Bool {
    Rollout.sum(new.map { [$0] } ?? [], "replicas") == replicas && Rollout.sum(all, "replicas") == replicas
      && Rollout.sum(all, "availableReplicas") == replicas
  }

  /// The status to write, and after how many seconds the progress deadline will have passed.
  func status(
    after plan: DeploymentPlan, _ changes: CountChanges, now: Timestamp
  ) -> (status: Value, checkAgainAfter: Int64?) {
    let before = deployment.object["status"]
    let total = Rollout.sum(all, "replicas")
    let updated = new.map { Rollout.sum([$0], "replicas") } ?? 0
    let ready = Rollout.sum(all, "readyReplicas")
    let available = Rollout.sum(all, "availableReplicas")
    var object: Value = ["status": [:]]
    object["status"]["observedGeneration"] = Value(deployment.generation)
    // Kubernetes leaves counts of zero out.
    for (name, count) in [
      ("replicas", total), ("updatedReplicas", updated), ("readyReplicas", ready),
      ("availableReplicas", available), ("unavailableReplicas", max(0, totalReplicas - available)),
    ] where count > 0 {
      object["status"][name] = Value(count)
    }
    // Unknown while a ReplicaSet's status lacks the count, as all do where the API server doesn't serve it.
    let observed: [Value] = all.map { $0.object["status"] }.filter { $0.has("observedGeneration") }
    if !observed.isEmpty, observed.allSatisfy({ $0.has("terminatingReplicas") }) {
      object["status"]["terminatingReplicas"] = Value(Rollout.sum(all, "terminatingReplicas"))
    }
    if let collisions = before["collisionCount"].integer {
      object["status"]["collisionCount"] = Value(collisions)
    }
    var conditions: DeploymentConditions = DeploymentConditions(deployment, now: now)
    if hasDeadline, !deployment.isBeingDeleted { notePhase(creating: plan.createdName, in: &conditions) }
    // Recreate tolerates none that is missing, though it makes all go.
    let tolerated = deployment.isRecreate ? 0 : deployment.maxUnavailable
    if available >= replicas - tolerated {
      conditions.set("Available", "True", "MinimumReplicasAvailable", "Deployment has minimum availability.")
    } else {
      conditions.set(
        "Available", "False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability.")
    }
    var secondsLeft: Int64?
    if !deployment.isBeingDeleted, !deployment.isPaused, !isScalingEvent {
      if !hasDeadline {
        conditions.remove("Progressing")
      } else if plan.createdName != nil {
        secondsLeft = deployment.progressDeadlineSeconds
      } else {
        secondsLeft = judgeProgress(to: object["status"], changes, retiring: retiresPods(plan), in: &conditions)
      }
      let type: String = "ReplicaFailure"
      conditions.mirror(type, from: new?.condition(type) ?? all.lazy.compactMap { $0.condition(type) }.first)
    }
    object["status"]["conditions"] = .array(conditions.all)
    return (object["status"], secondsLeft)
  }

  /// The status after the API server has refused the new ReplicaSet. The generation stays unobserved, so that no client
  /// takes the old pods for a finished rollout.
  func status(afterRefusal message: String, now: Timestamp) -> Value {
    var status: Value = deployment.object["status"]
    guard hasDeadline else { return status }
    var conditions: DeploymentConditions = DeploymentConditions(deployment, now: now)
    conditions.set("Progressing", "False", "ReplicaSetCreateError", message)
    status["conditions"] = .array(conditions.all)
    return status
  }

  private var hasDeadline: Bool { deployment.progressDeadlineSeconds < Int64(Int32.max) }

  /// Reports that a rollout begins, pauses or resumes. The deadline counts from then.
  private func notePhase(creating created: String?, in conditions: inout DeploymentConditions) {
    let lastProgress: Value = conditions["Progressing"]
    let reason: String? = lastProgress["reason"].string
    if let created {
      conditions.renewProgress("NewReplicaSetCreated", "Created new replica set \"\(created)\"")
    } else if deployment.isPaused {
      // A pause doesn't excuse a rollout that was stuck before.
      if reason == "ProgressDeadlineExceeded" { return }
      conditions.set("Progressing", "Unknown", "DeploymentPaused", "Deployment is paused")
    } else if reason == "DeploymentPaused" {
      conditions.set("Progressing", "Unknown", "DeploymentResumed", "Deployment is resumed")
    } else if let new, reason == nil || hasUnreportedCreation {
      conditions.set("Progressing", "True", "FoundNewReplicaSet", "Found new replica set \"\(new.name)\"")
    }
  }

  private func retiresPods(_ plan: DeploymentPlan) -> Bool {
    plan.steps.contains { step in
      guard case .scale(let name, let size, _, _) = step else { return false }
      return size < Rollout.sum(old.filter { $0.name == name }, "replicas")
    }
  }

  /// Gives the verdict that `kubectl rollout status` reads.
  ///
  /// - Returns: the seconds until the deadline, if one is running.
  private func judgeProgress(
    to status: Value, _ changes: CountChanges, retiring: Bool, in conditions: inout DeploymentConditions
  ) -> Int64? {
    func gain(_ field: String) -> Int64 {
      (status[field].integer ?? 0) - (deployment.object["status"][field].integer ?? 0)
    }
    let condition: Value = conditions["Progressing"]
    let wasComplete: Bool = condition["reason"] == "NewReplicaSetAvailable"
    let oldPodsGone: Int64 = gain("updatedReplicas") - gain("replicas")
    // Without old pods, scaling and failing pods don't reopen a finished rollout. If several old pods went at once, the
    // first was progress while the others remained.
    if wasComplete, status["replicas"] == status["updatedReplicas"], oldPodsGone <= 1 { return nil }
    let subject: String = new.map { "ReplicaSet \"\($0.name)\"" } ?? "Deployment \"\(deployment.name)\""
    if isComplete {
      conditions.set("Progressing", "True", "NewReplicaSetAvailable", "\(subject) has successfully progressed.")
      return nil
    }
    // `kubectl rollout status` right after an undo must not see the failure that was undone.
    let isRecovering: Bool = retiring && condition["reason"] == "ProgressDeadlineExceeded"
    let largestGain: Int64 = max(oldPodsGone, gain("updatedReplicas"), gain("readyReplicas"), gain("availableReplicas"))
    if isRecovering || largestGain > 0 || changes.areProgress(of: self) {
      conditions.renewProgress("ReplicaSetUpdated", "\(subject) is progressing.")
      return deployment.progressDeadlineSeconds
    }
    if condition.isNull || wasComplete || condition["reason"] == "ProgressDeadlineExceeded" { return nil }
    let waited: Duration = conditions.now.since(condition["lastUpdateTime"].timestamp ?? .distantPast)
    let secondsLeft: Int64 = deployment.progressDeadlineSeconds - waited.components.seconds
    if secondsLeft > 0 { return secondsLeft }
    conditions.set("Progressing", "False", "ProgressDeadlineExceeded", "\(subject) has timed out progressing.")
    return nil
  }
}

/// A Deployment's conditions in Kubernetes' order: the latest change comes last.
private struct DeploymentConditions {
  private(set) var all: [Value]
  let now: Timestamp

  init(_ deployment: DeploymentView, now: Timestamp) { (all, self.now) = (deployment.conditions, now) }

  subscript(type: String) -> Value { all.first { $0["type"].string == type } ?? .null }

  mutating func remove(_ type: String) { all.removeAll { $0["type"].string == type } }

  /// A new message alone changes nothing: an error that differs each time would cause endless writes.
  mutating func set(_ type: String, _ status: String, _ reason: String, _ message: String) {
    if self[type]["status"].string == status, self[type]["reason"].string == reason { return }
    replace(type, status, reason, message)
  }

  /// Restarts the progress deadline.
  mutating func renewProgress(_ reason: String, _ message: String) { replace("Progressing", "True", reason, message) }

  /// Copies a ReplicaSet's condition, or removes the copy.
  mutating func mirror(_ type: String, from source: Value?) {
    guard var source else { return remove(type) }
    source["lastUpdateTime"] = source["lastTransitionTime"]
    if ["status", "reason", "message"].allSatisfy({ (field: String) in self[type][field] == source[field] }) { return }
    remove(type)
    all.append(source)
  }

  private mutating func replace(_ type: String, _ status: String, _ reason: String, _ message: String) {
    let since: Value = self[type]["status"].string == status ? self[type]["lastTransitionTime"] : Value(now)
    remove(type)
    all.append([
      "type": Value(type), "status": Value(status), "lastUpdateTime": Value(now), "lastTransitionTime": since,
      "reason": Value(reason), "message": Value(message),
    ])
  }
}
