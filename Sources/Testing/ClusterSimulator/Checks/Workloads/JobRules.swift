import KubeAPI

/// Counts a Job's real pods, including those that are gone, and not its status. Source: Kubernetes, "Jobs".
struct JobRules: WorkloadRules {
  let past: Past
  let job: String

  /// For each pod, the write with which it ended or was deleted, and any later one with its exit.
  private var ends: [Write] {
    past.story.writes.filter {
      $0.kind == "Pod" && $0.revision < past.write.revision && $0.object.controllerUID == job
        && ($0.beginsDeletion || PodView($0.new).isFinished && !PodView($0.old).isFinished)
    }
  }

  private func index(_ pod: some ObjectView) -> String? {
    pod.annotations["batch.kubernetes.io/job-completion-index"].string
  }

  /// The completion indexes of the pods that succeeded, or their UIDs if they have no index.
  private func successes(_ ends: [Write]) -> Set<String> {
    Set(ends.map(\.object).filter { $0.status["phase"] == "Succeeded" }.map { index($0) ?? $0.uid })
  }

  private func failures(_ ends: [Write], of number: String? = nil) -> Int {
    let pods: [AnyObjectView] = ends.map(\.object).filter { $0.status["phase"] != "Succeeded" && $0.isTracked }
    return Set(pods.filter { number == nil || index($0) == number }.map(\.uid)).count
  }

  private func exceedsLimits(_ spec: Value, _ ends: [Write]) -> Bool {
    failures(ends) > spec["backoffLimit"].int ?? 0
      || spec.has("podFailurePolicy")
        && ends.contains {
          $0.object.status["containerStatuses"][0]["state"]["terminated"]["exitCode"].int == Behaviour.fatalCode
        }
  }

  private func unreplaceable(_ pods: [PodView], _ spec: Value) -> [PodView] {
    pods.filter { spec["podReplacementPolicy"] == "Failed" ? !$0.isFinished : $0.isActive }
  }

  private func mayFail(_ spec: Value) -> Bool {
    let birth: Value = past.state.history(of: job)[0].new["metadata"]["creationTimestamp"]
    return exceedsLimits(spec, ends) || past.mayHavePassed(spec["activeDeadlineSeconds"], since: birth)
  }

  /// Whether the wait after the latest failures is over, even if their pods are gone: 10 s, doubled with each in a row.
  private func hasBackedOff(before pod: PodView, _ spec: Value) -> Bool {
    guard past.isExact else { return true }
    let isPerIndex: Bool = spec.has("backoffLimitPerIndex")
    let ends: [Write] = ends.filter { !isPerIndex || index($0.object) == index(pod) }
    // A success hides the failures of about the same time.
    let margin: Duration = .seconds(3)
    let reset: Duration = ends.last { $0.object.status["phase"] == "Succeeded" }.map { $0.time + margin } ?? .zero
    let failed: [Write] = ends.filter {
      $0.time > reset && $0.object.isTracked
        && ($0.object.status["phase"] == "Failed" || spec["podReplacementPolicy"] != "Failed")
    }
    let known: [Write] = failed.filter { $0.time < past.start }
    guard let last: Write = known.last else { return true }
    let doublings: Int = isPerIndex ? 0 : min(6, Set(known.map(\.object.uid)).count - 1)
    let latest: Set<String> = Set(ends.filter { $0.time > last.time - margin }.map(\.object.uid))
    return ends.map(\.object).contains { ended in
      let exit: Value = ended.status["containerStatuses"][0]["state"]["terminated"]["finishedAt"]
      let time: Value = exit.isNull ? ended.object["metadata"]["creationTimestamp"] : exit
      return latest.contains(ended.uid) && past.mayHavePassed(Value(min(600, 10 << doublings)), since: time)
    }
  }

  func allowsCreation(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool {
    // The pod exits that the controller must have seen, and that no policy ignores.
    let known: [Write] = ends.filter {
      $0.time < past.start && $0.object.isTracked && !$0.object.isBeingDeleted
        && $0.object.condition("DisruptionTarget") == nil
    }
    let standing: [PodView] = unreplaceable(pods, spec)
    let completions: Int = spec["completions"].int ?? 0
    guard spec["suspend"] != true, !exceedsLimits(spec, known), hasBackedOff(before: pod, spec),
      standing.count < min(spec["parallelism"].int ?? 0, completions - successes(known).count),
      past.versions(of: job).contains(where: { $0.endTime == nil })
    else { return false }
    guard let number: String = index(pod) else { return spec["completionMode"] != "Indexed" }
    return Int(number) ?? .max < completions && !successes(known).contains(number)
      && !standing.contains { index($0) == number }
      && failures(known, of: number) <= spec["backoffLimitPerIndex"].int ?? .max
  }

  /// A finished pod stays, for its logs. A terminating pod is no reason to delete a running one.
  func allowsDeletion(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool {
    guard pod.isActive else { return false }
    let standing: [PodView] = pods.filter(\.isActive)
    let done: Set<String> = successes(ends)
    if let number: String = index(pod),
      done.contains(number) || standing.count(where: { index($0) == number }) > 1
        || failures(ends, of: number) > spec["backoffLimitPerIndex"].int ?? .max
    {
      return true
    }
    return spec["suspend"] == true || mayFail(spec)
      || standing.count > min(spec["parallelism"].int ?? 0, (spec["completions"].int ?? 0) - done.count)
  }

  /// Judges a write of the Job itself: it ends once, for a reason, and after its pods.
  func checkEnd() {
    let (old, new) = (AnyObjectView(past.write.old), past.write.object)
    func check(_ holds: Bool, _ message: String) { past.story.check(holds, .workloadRules, new, message) }
    guard old.endTime == nil else { return check(old.endTime == new.endTime, "has ended twice") }
    guard new.endTime != nil else { return }
    if new.condition("Complete") != nil {
      check(successes(ends).count >= new.spec["completions"].int ?? 0, "is complete without its successes")
    } else {
      check(
        mayFail(new.spec) || failures(ends) > new.spec["backoffLimitPerIndex"].int ?? .max, "has failed for nothing")
    }
    check(past.ever(controller: job) { $1.allSatisfy(\.isFinished) }, "has ended before its pods")
  }
}

/// Judges the creation or deletion of a Job. Source: Kubernetes, "CronJob".
struct CronJobRules {
  let past: Past

  private var job: AnyObjectView { past.write.object }

  private func ever(_ holds: (_ spec: Value, _ jobs: [AnyObjectView]) -> Bool) -> Bool {
    Set(([job] + past.versions(of: job.uid)).compactMap(\.controllerUID)).contains { owner in
      past.ever("Job") {
        $0.controllerUID == owner
      } holds: { jobs in
        past.versions(of: owner).contains { holds($0.spec, jobs) }
      }
    }
  }

  /// Whether the Job's time had passed before the schedule that has this time was written.
  private func precedesEdit(_ time: Value) -> Bool {
    past.state.history(of: job.controllerUID ?? "").contains { write in
      !write.isCreation && !write.isRemoval && write.old["spec"]["schedule"] != write.new["spec"]["schedule"]
        && Past(state: past.state, story: past.story, write: write).mayHavePassed(2, since: time)
    }
  }

  /// A Job is never created early, past its deadline or while suspended, and runs beside another only with `Allow`.
  var allowsCreation: Bool {
    let time: Value = job.annotations["batch.kubernetes.io/cronjob-scheduled-timestamp"]
    if past.isExact, precedesEdit(time) { return false }
    return ever { spec, jobs in
      let deadline: Value = spec["startingDeadlineSeconds"].int.map { Value($0 + 2) } ?? .null
      return spec["suspend"] != true && past.mayHavePassed(0, since: time)
        && !(past.isExact && past.mayHavePassed(deadline, since: time))
        && (spec["concurrencyPolicy"] == "Allow" || jobs.allSatisfy { $0.endTime != nil || $0.isBeingDeleted })
    }
  }

  /// A running Job goes only with `Replace`, and a finished one only beyond its history's limit.
  var allowsDeletion: Bool {
    ever { spec, jobs in
      guard let own: AnyObjectView = jobs.first(where: { $0.uid == job.uid }) else { return false }
      guard own.endTime != nil else { return spec["concurrencyPolicy"] == "Replace" && spec["suspend"] != true }
      let (type, limit) = own.condition("Complete") != nil ? ("Complete", "successful") : ("Failed", "failed")
      return jobs.count { $0.condition(type) != nil } > spec[limit + "JobsHistoryLimit"].int ?? 0
    }
  }
}

extension ObjectView {
  /// When a Job became `Complete` or `Failed`.
  var endTime: Value? { (condition("Complete") ?? condition("Failed"))?["lastTransitionTime"] }
  /// Whether a Job has yet to count this pod.
  var isTracked: Bool { finalizers.contains("batch.kubernetes.io/job-tracking") }
}
