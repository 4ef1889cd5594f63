import KubeAPI

/// How many pods there should be.
extension JobDecision {
  mutating func scale() {
    let running: [PodView] = active
    let wanted: Int64
    if let completions = job.completions {
      wanted = min(job.parallelism, max(0, completions - successes))
    } else {
      // A queue of work that one pod found empty is not refilled, so the other pods must finish their items.
      wanted = successes > 0 ? Int64(running.count) : job.parallelism
    }
    plan.drop = surplus(among: running, keeping: Int(wanted)).prefix(JobPlan.mostPerStep).map(\.name)
    let standing: [PodView] = job.waitsForPodsToEnd ? running + terminating : running
    let missing: Int = min(Int(wanted) - standing.count, JobPlan.mostPerStep)
    guard missing > 0, plan.drop.isEmpty else { return }
    if let seconds = plan.backoff?.secondsLeft(at: now) { return wait(seconds) }
    if job.isIndexed {
      startIndexes(missing, besides: Set(standing.compactMap(Self.index)))
    } else {
      plan.create = Array(repeating: nil, count: missing)
    }
  }

  /// Starts the lowest open indexes. An index in back-off keeps its place, so a broken Job doesn't rush through the rest.
  private mutating func startIndexes(_ count: Int, besides taken: Set<Int64>) {
    var left: Int = count
    for index in 0..<max(0, job.completions ?? 0) where isOpen(index) && !taken.contains(index) {
      if let pod = lastFailures[index],
        let seconds = JobBackoff.secondsLeft(failures: JobPods.attempt(pod), last: JobPods.endTime(pod), now: now)
      {
        wait(seconds)
      } else {
        plan.create.append(index)
      }
      left -= 1
      if left == 0 { return }
    }
  }

  /// A Job's pods by their indexes, where each index fails by itself.
  static func byIndex(_ pods: [PodView], of job: JobView) -> [Int64: [PodView]] {
    guard job.backoffLimitPerIndex != nil else { return [:] }
    var groups: [Int64: [PodView]] = [:]
    for pod in pods {
      if let index = Self.index(of: pod) { groups[index, default: []].append(pod) }
    }
    return groups
  }

  /// The pods to delete: those without an open index of their own, and then those that lose the least work.
  private func surplus(among running: [PodView], keeping wanted: Int) -> [PodView] {
    var taken: Set<Int64> = []
    func takesIndex(_ pod: PodView) -> Bool {
      !job.isIndexed || Self.index(of: pod).map { isOpen($0) && taken.insert($0).inserted } == true
    }
    if running.count <= wanted, running.allSatisfy(takesIndex) { return [] }
    taken = []
    let ranked: [PodView] = running.map { (pod: $0, progress: Self.progress(of: $0)) }
      .sorted { $0.progress.lexicographicallyPrecedes($1.progress) }.map(\.pod)
    let kept: Set<String> = Set(ranked.reversed().filter(takesIndex).prefix(max(0, wanted)).map(\.name))
    return ranked.filter { !kept.contains($0.name) }
  }

  /// A sort key that grows with the work that a pod has probably done.
  private static func progress(of pod: PodView) -> [Int64] {
    func seniority(_ time: Timestamp?) -> Int64 { time.map { -$0.secondsSinceEpoch } ?? .min }
    func stability(_ statuses: [Value]) -> Int64 { -(statuses.compactMap { $0["restartCount"].integer }.max() ?? 0) }
    let phase: Int64 = pod.phase == .pending ? 0 : pod.phase == .unknown ? 1 : 2
    let readySince: Timestamp? = pod.isReady ? pod.condition("Ready")?["lastTransitionTime"].timestamp : nil
    return [
      pod.nodeName.isEmpty ? 0 : 1, phase, pod.isReady ? 1 : 0, seniority(readySince),
      stability(pod.object["status"]["containerStatuses"].elements), stability(JobPods.sidecarStatuses(pod)),
      seniority(pod.creationTime), index(of: pod) ?? 0,
    ]
  }
}
