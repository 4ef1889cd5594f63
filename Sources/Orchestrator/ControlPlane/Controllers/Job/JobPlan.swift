import KubeAPI

/// What a Job's controller does next.
///
/// ## The problem
/// A Job counts pods that have ended. A pod may be deleted right after it has ended, and a status may be
/// written without its writer hearing of it; yet each pod must be counted once and only once.
///
/// ## The design
/// Each pod carries a finalizer, which keeps it until it is counted. Counting takes three steps, of which
/// each can be repeated: the uid of a pod that has ended is noted in the status
/// (`uncountedTerminatedPods`); its finalizer is taken away; what is noted and has no finalizer any more goes
/// over into the counts. A Job that is to end first says so (`FailureTarget`, `SuccessCriteriaMet`), ends its
/// pods, and is `Failed` or `Complete` once all of them are counted.
///
/// A pod that is deleted counts as failed, unless the controller itself spared it (a pause, fewer in parallel).
///
/// `decide` is pure; what it asks for is carried out in this order: status, finalizers, deletions,
/// creations. Source: Kubernetes, "Jobs", "Pod failure policy", "Backoff limit per index".
public struct JobPlan: Sendable, Equatable {
  public var status: Value
  /// Pods whose finalizer is to be taken away, once the status is written.
  public var release: [String] = []
  /// Pods to delete that count as failed: the Job has failed, and they with it.
  public var delete: [String] = []
  /// Pods to delete that count for nothing: their finalizer goes first.
  public var drop: [String] = []
  /// Pods to make: their indexes, or nil for a Job without.
  public var create: [Int64?] = []
  /// What to tell: type, reason, message.
  public var events: [Event] = []
  /// Seconds until time alone may change something.
  public var checkAgainAfter: Int64?

  public struct Event: Sendable, Equatable {
    public var isWarning = false
    public var reason: String
    public var message: String
  }

  static let finalizer = "batch.kubernetes.io/job-tracking"
  static let indexKey = "batch.kubernetes.io/job-completion-index"
  /// Pods made in one step.
  static let mostPerStep = 500
  /// Pods noted as uncounted in one write of the status.
  static let mostUncounted = 500
  /// The wait after a pod failed: doubled with each in a row. Source: Kubernetes, "Pod backoff failure policy".
  static let firstBackoff: Int64 = 10
  static let lastBackoff: Int64 = 360

  /// - Parameter pods: those that the Job controls.
  public static func decide(_ job: JobView, pods: [PodView], now: Timestamp) -> JobPlan {
    var decision = JobDecision(job, pods, now)
    decision.run()
    return decision.plan
  }
}

public struct JobView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  private var spec: Value { object["spec"] }
  public var parallelism: Int64 { spec["parallelism"].integer ?? 1 }
  /// Nil for a Job that is a queue of work: it is done when one pod has succeeded and none runs.
  public var completions: Int64? { spec["completions"].integer }
  public var isIndexed: Bool { spec["completionMode"] == "Indexed" }
  public var backoffLimit: Int64 { spec["backoffLimit"].integer ?? 6 }
  public var backoffLimitPerIndex: Int64? { spec["backoffLimitPerIndex"].integer }
  public var isSuspended: Bool { spec["suspend"] == true }
  public var startTime: Timestamp? { object["status"]["startTime"].timestamp }
  /// When it became `Complete` or `Failed`; nil before.
  public var finishTime: Timestamp? {
    ["Complete", "Failed"].lazy.compactMap { condition($0) }
      .first { $0["status"] == "True" }?["lastTransitionTime"].timestamp
  }
  public var isFinished: Bool {
    ["Complete", "Failed"].contains { condition($0)?["status"] == "True" }
  }

  /// Whether a pod has failed, or was deleted, where that is as good.
  func counts(asFailed pod: PodView) -> Bool {
    if pod.phase == .failed { return true }
    // One that was deleted before it had a node has nothing that could end.
    if pod.isBeingDeleted, pod.nodeName.isEmpty { return true }
    return pod.isBeingDeleted && pod.phase != .succeeded && spec["podReplacementPolicy"] != "Failed"
  }
}

/// One decision in the making.
struct JobDecision {
  let job: JobView
  let now: Timestamp
  let pods: [PodView]
  var plan: JobPlan
  /// The status in the making, in an object so that conditions can be set.
  var object: Value
  var succeededIndexes: JobIndexes
  var failedIndexes: JobIndexes
  /// Uids noted as ended whose pods still have the finalizer.
  var uncounted: (succeeded: [String], failed: [String]) = ([], [])
  /// Pods that failed and aren't noted before their successors are there.
  var unnoted = 0

  init(_ job: JobView, _ pods: [PodView], _ now: Timestamp) {
    self.job = job
    self.pods = pods
    self.now = now
    plan = JobPlan(status: job.object["status"])
    object = ["status": job.object["status"].isNull ? [:] : job.object["status"]]
    let limit = job.completions ?? 0
    let status = job.object["status"]
    succeededIndexes = JobIndexes(status["completedIndexes"].string ?? "", below: limit)
    failedIndexes = JobIndexes(status["failedIndexes"].string ?? "", below: limit)
  }

  mutating func run() {
    guard !job.isFinished else { return releaseAll() }
    if job.isBeingDeleted {
      releaseAll()
      return
    }
    count()
    start()
    judge()
    if target?["type"] == "FailureTarget" {
      plan.delete = active.map(\.name)
    } else if target != nil || job.isSuspended {
      plan.drop = active.map(\.name)
    } else {
      scale()
    }
    finish()
    writeCounts()
    plan.status = object["status"]
  }

  /// Pods of a Job that is over are held by nothing.
  private mutating func releaseAll() {
    plan.release = pods.filter { $0.finalizers.contains(JobPlan.finalizer) }.map(\.name)
  }

  // MARK: The pods

  var active: [PodView] { pods.filter { !$0.isFinished && !$0.isBeingDeleted } }
  /// Deleted and not ended yet.
  private var terminating: [PodView] { pods.filter { !$0.isFinished && $0.isBeingDeleted } }

  static func index(of pod: PodView) -> Int64? {
    pod.annotations[JobPlan.indexKey].string.flatMap { Int64($0) }
  }

  private func isNoted(_ pod: PodView) -> Bool {
    uncounted.succeeded.contains(pod.uid) || uncounted.failed.contains(pod.uid)
  }

  // MARK: Counting

  private mutating func count() {
    let noted = job.object["status"]["uncountedTerminatedPods"]
    let held = Dictionary(
      pods.filter { $0.finalizers.contains(JobPlan.finalizer) }.map { ($0.uid, $0) },
      uniquingKeysWith: { first, _ in first })
    for (list, field) in [("succeeded", "succeeded"), ("failed", "failed")] {
      var waiting: [String] = []
      var counted: Int64 = 0
      for uid in noted[list].strings {
        if held[uid] == nil { counted += 1 } else { waiting.append(uid) }
      }
      if list == "succeeded" { uncounted.succeeded = waiting } else { uncounted.failed = waiting }
      if counted > 0, !(job.isIndexed && field == "succeeded") {
        object["status"][field] = Value((object["status"][field].integer ?? 0) + counted)
      }
    }
    var room = JobPlan.mostUncounted - uncounted.succeeded.count - uncounted.failed.count
    let ended = pods.filter { held[$0.uid] != nil && ($0.isFinished || job.counts(asFailed: $0)) }
    for pod in ended { settleIndex(of: pod) }
    // A pod that counted as failed because it was deleted may still succeed, and an index has only one outcome.
    failedIndexes = JobIndexes(failedIndexes.members.subtracting(succeededIndexes.members))
    let needed = lastFailures(ended)
    for pod in ended {
      let isCounted = isNoted(pod) || isIgnored(pod) || pod.phase == .succeeded && job.isIndexed
      if needed.contains(pod.uid) {
        if !isCounted { unnoted += 1 }
        continue
      }
      if !isCounted, room > 0 {
        room -= 1
        if pod.phase == .succeeded { uncounted.succeeded.append(pod.uid) } else { uncounted.failed.append(pod.uid) }
      }
      if isCounted || isNoted(pod) { plan.release.append(pod.name) }
    }
    object["status"]["completedIndexes"] =
      job.isIndexed && succeededIndexes.count > 0 ? Value("\(succeededIndexes)") : .null
    if job.backoffLimitPerIndex != nil {
      object["status"]["failedIndexes"] = Value("\(failedIndexes)")
    }
    if job.isIndexed {
      object["status"]["succeeded"] =
        succeededIndexes.count > 0 ? Value(succeededIndexes.count) : .null
    }
  }

  /// Where each index fails by itself, its next pod is made with the count of the last one, which stays until then.
  ///
  /// - Returns: the uids of pods that still have to hand on their count.
  private func lastFailures(_ ended: [PodView]) -> Set<String> {
    guard job.backoffLimitPerIndex != nil, target == nil else { return [] }
    let replaced = Set(active.compactMap(Self.index))
    var last: [Int64: PodView] = [:]
    for pod in ended where pod.phase != .succeeded {
      guard let index = Self.index(of: pod), index < job.completions ?? 0, !replaced.contains(index),
        !succeededIndexes.contains(index), !failedIndexes.contains(index)
      else { continue }
      if let other = last[index], JobPods.failures(ofIndexIn: other) > JobPods.failures(ofIndexIn: pod) { continue }
      last[index] = pod
    }
    return Set(last.values.map(\.uid))
  }

  private func isIgnored(_ pod: PodView) -> Bool {
    pod.phase == .failed && JobFailurePolicy.verdict(job, pod) == .ignore
  }

  /// Takes an ended pod's index among those that have succeeded, or failed for good. An index counts once, however many
  /// pods of it end so: the sets are count enough.
  private mutating func settleIndex(of pod: PodView) {
    guard job.isIndexed, let index = Self.index(of: pod), index < job.completions ?? 0 else { return }
    if pod.phase == .succeeded { return succeededIndexes.insert(index) }
    // Pods that go because the Job has come to its end count as failed, but their indexes haven't.
    guard target == nil, let limit = job.backoffLimitPerIndex else { return }
    let verdict = JobFailurePolicy.verdict(job, pod)
    if verdict == .failIndex || verdict != .ignore && JobPods.failures(ofIndexIn: pod) >= limit {
      failedIndexes.insert(index)
    }
  }

  /// Failures and successes, those that are only noted yet included.
  var failures: Int64 {
    (object["status"]["failed"].integer ?? 0) + Int64(uncounted.failed.count + unnoted)
  }
  var successes: Int64 {
    job.isIndexed
      ? succeededIndexes.count
      : (object["status"]["succeeded"].integer ?? 0) + Int64(uncounted.succeeded.count)
  }

  private mutating func writeCounts() {
    let ready = active.filter(\.isReady).count
    object["status"]["active"] = active.isEmpty ? .null : Value(active.count)
    object["status"]["ready"] = Value(ready)
    object["status"]["terminating"] = Value(terminating.count)
    var noted: Value = [:]
    if !uncounted.succeeded.isEmpty { noted["succeeded"] = Value(uncounted.succeeded) }
    if !uncounted.failed.isEmpty { noted["failed"] = Value(uncounted.failed) }
    object["status"]["uncountedTerminatedPods"] = noted
  }
}
