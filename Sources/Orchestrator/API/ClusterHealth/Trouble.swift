import KubeAPI

/// An application that isn't as its user asked: a workload, or a pod that belongs to none.
public struct Trouble: Sendable {
  public let subject: Subject
  /// False while the application may still be starting or rolling out.
  public private(set) var isFailing: Bool
  /// The pod that shows the trouble best.
  public private(set) var pod: Subject?
  private let summary: String
  private var cause: String?

  /// Finds all troubles, the failing ones first. O(workloads + pods).
  ///
  /// A pod counts only through its workload. So an evicted pod that has been replaced is no trouble, and a workload
  /// that can't create any pod is one.
  public static func find(workloads: [Workload], pods: [PodHealth], now: Timestamp) -> [Trouble] {
    let byUID: [String: Workload] = Dictionary(workloads.map { ($0.subject.uid, $0) }) { first, _ in first }
    func owner(_ uid: String?) -> Workload? { uid.flatMap { byUID[$0] } }
    var (found, worst): ([Trouble], [String: PodHealth]) = ([], [:])
    for pod in pods where [.waiting, .failing].contains(pod.judgedState(at: now)) {
      let isFailing: Bool = pod.judgedState(at: now) == .failing
      guard let parent = owner(pod.controllerUID) else {
        let summary: String = pod.isUnschedulable ? "No node fits" : isFailing ? "Failing" : "Not ready"
        found.append(Trouble(subject: pod.subject, isFailing: isFailing, pod: pod.subject, summary: summary))
        continue
      }
      let top: Workload = owner(parent.controllerUID) ?? parent
      // A Job's failed pods explain its failure. Other controllers replace theirs.
      if pod.isFinished, top.subject.kind != "Job" || top.failure == nil { continue }
      if isFailing || worst[top.subject.uid] == nil { worst[top.subject.uid] = pod }
    }
    // Of a CronJob's runs, the newest that has ended counts.
    var lastRuns: [String?: Timestamp] = [:]
    for job in workloads where job.isFinished && job.controllerUID != nil {
      lastRuns[job.controllerUID] = max(job.created, lastRuns[job.controllerUID] ?? job.created)
    }
    for workload in workloads where owner(workload.controllerUID) == nil {
      if workload.failure != nil, let last = lastRuns[workload.controllerUID], workload.created < last { continue }
      if let trouble = of(workload, worst: worst[workload.subject.uid], now: now) { found.append(trouble) }
    }
    return found.filter(\.isFailing) + found.filter { !$0.isFailing }
  }

  private static func of(_ workload: Workload, worst pod: PodHealth?, now: Timestamp) -> Trouble? {
    let hasNoPods: Bool = pod == nil && workload.wanted > 0 && workload.ready == 0
    let isFailing: Bool =
      workload.failure != nil || pod?.judgedState(at: now) == .failing
      || hasNoPods && now.since(workload.podlessSince ?? now) > PodHealth.grace
    guard isFailing || workload.ready < workload.wanted || workload.isIdle else { return nil }
    let summary: String =
      workload.subject.kind == "Job"
      ? (workload.failure != nil ? "Failed" : workload.isIdle ? "No pod" : "Failing")
      : "\(workload.ready) of \(workload.wanted) ready"
    return Trouble(
      subject: workload.subject, isFailing: isFailing, pod: pod?.subject, summary: summary, cause: workload.failure)
  }

  /// Finds the cause.
  ///
  /// - Parameters:
  ///   - object: the current state of ``pod``, if there is one.
  ///   - events: those of the pod, or else of the subject.
  ///   - refusal: why one of the pod's claims gets no volume.
  public mutating func explain(pod object: Value?, events: [Value], refusal: String? = nil) {
    if let refusal {
      (cause, isFailing) = (refusal, true)
    } else if let object {
      cause = PodCause(PodView(object), events: events).text ?? cause
    } else if cause == nil, let newest = Events.newestFirst(events).first, newest["reason"] == "FailedCreate" {
      // StatefulSets, DaemonSets and Jobs have no condition for this.
      (cause, isFailing) = (newest["message"].string, true)
    }
  }

  var value: Value {
    var value: Value = subject.value
    (value["failing"], value["summary"], value["cause"]) = (Value(isFailing), Value(summary), Value(cause))
    value["pod"] = Value(pod?.name)
    return value
  }
}

extension Trouble {
  /// A failing object that runs no pods, such as an Ingress.
  public init(_ subject: Subject, summary: String, cause: String) {
    self.init(subject: subject, isFailing: true, pod: nil, summary: summary, cause: cause)
  }

  /// An object that runs no pods, and is so new that what it lacks may be on its way.
  public init(starting subject: Subject, summary: String, cause: String) {
    self.init(subject: subject, isFailing: false, pod: nil, summary: summary, cause: cause)
  }
}
