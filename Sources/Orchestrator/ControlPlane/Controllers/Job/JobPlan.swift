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
  /// What the Job's next plan starts from; nil if the Job has finished, or each index has its own back-off.
  public var backoff: JobBackoff?

  public typealias Event = PlanEvent

  static let finalizer = "batch.kubernetes.io/job-tracking"
  static let indexKey = "batch.kubernetes.io/job-completion-index"
  /// Pods made or dropped in one step.
  static let mostPerStep = 500
  /// Pods noted as uncounted in one write of the status.
  static let mostUncounted = 500
  /// The wait after a pod failed: doubled with each in a row. Kubernetes documents six minutes at most, but waits ten.
  static let firstBackoff: Int64 = 10
  static let lastBackoff: Int64 = 600

  /// - Parameters:
  ///   - pods: those that the Job controls.
  ///   - hasAllPods: false while the cache may lack a pod that was just created. The Job can't end then.
  ///   - backoff: the previous plan's.
  public static func decide(
    _ job: JobView, pods: [PodView], hasAllPods: Bool = true, backoff: JobBackoff? = nil, now: Timestamp
  ) -> JobPlan {
    var decision = JobDecision(job, pods, now)
    decision.hasAllPods = hasAllPods
    if !job.isFinished { decision.plan.backoff = backoff }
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

  /// Whether a deleted pod is replaced only once it has ended. A failure policy needs the pod's exit codes.
  var waitsForPodsToEnd: Bool { spec["podReplacementPolicy"] == "Failed" || spec.has("podFailurePolicy") }
  /// Source: Kubernetes, "Delegation of managing a Job object".
  var isManagedElsewhere: Bool { !spec["managedBy"].isNull && spec["managedBy"] != "kubernetes.io/job-controller" }

  /// Whether a pod has failed, or was deleted, where that is as good.
  func counts(asFailed pod: PodView) -> Bool {
    if pod.phase == .failed { return true }
    // One that was deleted before it had a node has nothing that could end.
    if pod.isBeingDeleted, pod.nodeName.isEmpty { return true }
    return pod.isBeingDeleted && pod.phase != .succeeded && !waitsForPodsToEnd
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
  /// Ended pods that aren't noted yet: the status has no room, or their index has no successor.
  var unnoted: (succeeded: Int, failed: Int) = (0, 0)
  /// By index, the failed pod that stays until its successor has taken over its counts.
  var lastFailures: [Int64: PodView] = [:]
  var hasAllPods: Bool = true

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
    count()
    judge()
    start()
    if target?["type"] == "FailureTarget" {
      plan.delete = active.map(\.name)
    } else if target != nil || job.isSuspended && !job.isBeingDeleted {
      plan.drop = active.map(\.name)
    } else if !job.isBeingDeleted {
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
  var terminating: [PodView] { pods.filter { !$0.isFinished && $0.isBeingDeleted } }

  static func index(of pod: PodView) -> Int64? {
    pod.annotations[JobPlan.indexKey].string.flatMap { Int64($0) }.flatMap { $0 >= 0 ? $0 : nil }
  }

  /// Whether an index still needs a pod.
  func isOpen(_ index: Int64) -> Bool {
    index < job.completions ?? 0 && !succeededIndexes.contains(index) && !failedIndexes.contains(index)
  }

  /// Whether a pod's index doesn't exist, as after a Job has shrunk. The outcome of such a pod doesn't count.
  private func isOutOfRange(_ pod: PodView) -> Bool {
    job.isIndexed && Self.index(of: pod) ?? .max >= job.completions ?? 0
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
    let outcome: Value? = target?["type"]
    var ended: [PodView] = []
    for pod in pods where held[pod.uid] != nil {
      if pod.isFinished || job.counts(asFailed: pod) || pod.isBeingDeleted && outcome == "FailureTarget" {
        ended.append(pod)
      } else if job.isBeingDeleted || pod.isBeingDeleted && outcome != nil {
        plan.release.append(pod.name)
      }
    }
    for pod in ended { settleIndex(of: pod) }
    // A pod that counted as failed because it was deleted may still succeed, and an index has only one outcome.
    failedIndexes = JobIndexes(failedIndexes.members.subtracting(succeededIndexes.members))
    if job.backoffLimitPerIndex == nil { updateBackoff(ended) } else { findLastFailures(ended) }
    note(ended)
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

  /// Notes ended pods in the status, and releases those that it accounts for.
  private mutating func note(_ ended: [PodView]) {
    let needed: Set<String> = Set(lastFailures.values.map(\.uid))
    for pod in ended {
      let isSuccess: Bool = pod.phase == .succeeded
      let needsNoNote: Bool = isSuccess ? job.isIndexed : JobFailurePolicy.verdict(job, pod) == .ignore
      if needsNoNote || isOutOfRange(pod) || isNoted(pod) {
        if !needed.contains(pod.uid) { plan.release.append(pod.name) }
      } else if needed.contains(pod.uid) || uncounted.succeeded.count + uncounted.failed.count >= JobPlan.mostUncounted
      {
        if isSuccess { unnoted.succeeded += 1 } else { unnoted.failed += 1 }
      } else {
        if isSuccess { uncounted.succeeded.append(pod.uid) } else { uncounted.failed.append(pod.uid) }
        plan.release.append(pod.name)
      }
    }
  }

  private mutating func updateBackoff(_ ended: [PodView]) {
    var backoff: JobBackoff = plan.backoff ?? JobBackoff()
    if plan.backoff == nil {
      backoff.include(pods.filter { $0.isFinished && !$0.isBeingDeleted && !isOutOfRange($0) }, now: now)
    }
    backoff.include(ended.filter { !isOutOfRange($0) }, now: now)
    plan.backoff = backoff
  }

  private mutating func findLastFailures(_ ended: [PodView]) {
    guard target == nil, !job.isBeingDeleted else { return }
    let replaced = Set(active.compactMap(Self.index))
    for pod in ended where pod.phase != .succeeded {
      guard let index = Self.index(of: pod), isOpen(index), !replaced.contains(index) else { continue }
      if let other = lastFailures[index],
        (JobPods.attempt(other), JobPods.endTime(other)) > (JobPods.attempt(pod), JobPods.endTime(pod))
      {
        continue
      }
      lastFailures[index] = pod
    }
  }

  /// Takes an ended pod's index among those that have succeeded, or failed for good. An index counts once, however many
  /// pods of it end so: the sets are count enough.
  private mutating func settleIndex(of pod: PodView) {
    guard job.isIndexed, let index = Self.index(of: pod), index < job.completions ?? 0 else { return }
    if pod.phase == .succeeded { return succeededIndexes.insert(index) }
    // Pods that go because the Job has come to its end count as failed, but their indexes haven't.
    guard target == nil || !pod.isBeingDeleted, let limit = job.backoffLimitPerIndex else { return }
    let verdict = JobFailurePolicy.verdict(job, pod)
    if verdict == .failIndex || verdict != .ignore && JobPods.failures(ofIndexIn: pod) >= limit {
      failedIndexes.insert(index)
    }
  }

  /// Failures and successes, those that are only noted yet included.
  var failures: Int64 {
    (object["status"]["failed"].integer ?? 0) + Int64(uncounted.failed.count + unnoted.failed)
  }
  var successes: Int64 {
    job.isIndexed
      ? succeededIndexes.count
      : (object["status"]["succeeded"].integer ?? 0) + Int64(uncounted.succeeded.count + unnoted.succeeded)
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
