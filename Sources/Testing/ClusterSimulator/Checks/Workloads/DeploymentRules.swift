import KubeAPI

/// Source: Kubernetes, "ReplicaSet".
struct ReplicaSetRules: WorkloadRules {
  func allowsCreation(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool {
    pods.count(where: \.isActive) < spec["replicas"].int ?? 0 && pod.hasTemplate(of: spec)
  }

  /// Only surplus pods go: unscheduled ones first, then pending ones, then unready ones.
  func allowsDeletion(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool {
    func worth(_ pod: PodView) -> Int { pod.nodeName.isEmpty ? 0 : pod.phase == .pending ? 1 : pod.isReady ? 3 : 2 }
    return pods.count { $0.isActive && worth($0) >= worth(pod) } > spec["replicas"].int ?? 0
  }
}

/// Judges a write of a ReplicaSet. ``CountChecker`` has the limits of a rolling update.
/// Source: Kubernetes, "Deployments".
struct DeploymentRules {
  let past: Past

  private var set: AnyObjectView { past.write.object }
  private var specs: [Value] { past.versions(of: self.set.controllerUID).map(\.spec) }

  /// Only an empty old ReplicaSet beyond the history's limit goes.
  var allowsDeletion: Bool {
    let version: Value = self.set.spec["template"]["metadata"]["annotations"]["version"]
    return self.set.spec["replicas"] == 0
      && specs.contains { spec in
        let current: Value = spec["template"]["metadata"]["annotations"]["version"]
        return past.ever("ReplicaSet") {
          $0.controllerUID == self.set.controllerUID
        } holds: { sets in
          let old: Int = sets.count { $0.spec["template"]["metadata"]["annotations"]["version"] != current }
          return version != current && old > spec["revisionHistoryLimit"].int ?? 0
            || sets.count - old > 1
        }
      }
  }

  /// A paused Deployment starts no rollout, and `Recreate` starts one only after the last old pod has ended.
  func checkGrowth() {
    let (write, state) = (past.write, past.state)
    if write.isCreation {
      past.story.check(specs.contains { $0["paused"] != true }, .workloadRules, set, "was created during a pause")
    }
    guard write.old["spec"]["replicas"].int ?? 0 == 0, write.new["spec"]["replicas"].int ?? 0 > 0,
      let owner: String = set.controllerUID,
      specs.allSatisfy({ $0["strategy"]["type"] == "Recreate" && $0["paused"] != true })
    else { return }
    let others: [String?] = state.all("ReplicaSet").filter { $0.controllerUID == owner && $0.uid != set.uid }.map(\.uid)
    past.story.check(
      past.ever("Pod") {
        others.contains($0.controllerUID)
      } holds: {
        $0.allSatisfy { PodView($0.object).isFinished }
      },
      .workloadRules, set, "grows beside old pods, although the strategy is Recreate")
  }
}

/// Judges a Deployment's Progressing condition, by which a pipeline proceeds or rolls back.
struct RolloutVerdictRules {
  let past: Past

  func check() {
    let (write, deployment) = (past.write, past.write.object)
    if reports("NewReplicaSetAvailable", write) {
      // A ReplicaSet's status may be older than any cache, so every pod that was ever ready counts.
      let ready: [Write] = past.story.writes.filter {
        $0.kind == "Pod" && $0.key.namespace == deployment.namespace && $0.object.app == deployment.app
          && PodView($0.new).isReady && PodView($0.new).hasTemplate(of: deployment.spec)
      }
      past.story.check(
        Set(ready.map(\.object.uid)).count >= deployment.spec["replicas"].int ?? 0, .workloadRules, deployment,
        "reports success before its new pods have been ready")
    }
    guard reports("ProgressDeadlineExceeded", write), past.isExact else { return }
    let history: [Write] = past.state.history(of: deployment.uid)
    let start: Int =
      history.lastIndex {
        $0.old["spec"]["template"] != $0.new["spec"]["template"] || $0.old["spec"]["paused"] != $0.new["spec"]["paused"]
      } ?? 0
    past.story.check(
      deployment.spec["paused"] != true && !history[start...].contains { reports("NewReplicaSetAvailable", $0) },
      .workloadRules, deployment, "reports a failed rollout, although none is running")
    let lastProgress: Value = AnyObjectView(write.old).condition("Progressing")?["lastUpdateTime"] ?? .null
    past.story.check(
      past.mayHavePassed(deployment.spec["progressDeadlineSeconds"], since: lastProgress), .workloadRules, deployment,
      "reports a failed rollout before its deadline")
  }

  private func reports(_ reason: String, _ write: Write) -> Bool {
    [write.old, write.new].map { AnyObjectView($0).condition("Progressing")?["reason"].string == reason } == [
      false, true,
    ]
  }
}
