import KubeAPI

/// What the verdict needs of a pod. It holds no `Value`, so that a census can keep one for each of 150,000 pods.
public struct PodHealth: Sendable {
  /// `states.js` derives the same states for the pods that the page reads itself.
  public enum State: Int, CaseIterable, Sendable {
    case running, waiting, failing, finished
  }

  /// How long a pod may be not ready, or overdue to stop, before it counts as failing.
  public static let grace: Duration = .seconds(120)
  /// How long a pod counts as crashing after the second of two short runs, although its container runs again.
  private static let crashMemory: Duration = .seconds(300)
  /// Why containers wait on an ordinary start.
  static let startReasons: Set<String> = ["", "ContainerCreating", "PodInitializing"]

  public let subject: Subject
  let controllerUID: String?
  let isFinished: Bool
  let isUnschedulable: Bool
  private let reported: State
  /// When a waiting pod begins to count as failing; nil if it may wait for ever.
  private var deadline: Timestamp?
  /// Until when its last crash counts; nil unless it keeps crashing.
  private var crashEnd: Timestamp?
  /// How long after the pod's last write `deadline` comes at the latest.
  private let allowance: Duration
  /// Whether `deadline` is a time of the node's clock, and not of some API server's.
  private let isTimedByNode: Bool

  public init(_ pod: PodView) {
    subject = Subject(pod, apiVersion: "v1", kind: "Pod")
    (controllerUID, isFinished) = (pod.controllerUID, pod.isFinished)
    isUnschedulable = pod.condition("PodScheduled")?["reason"] == "Unschedulable"
    let isStuck: Bool =
      isUnschedulable
      || pod.statuses.contains { container in
        let state: Value = container["state"]
        let reason: String = state["waiting"]["reason"].string ?? ""
        if Self.isLost((reason == "CrashLoopBackOff" ? container["lastState"] : state)["terminated"]) { return false }
        return !Self.startReasons.contains(reason) || (state["terminated"]["exitCode"].integer ?? 0) != 0
      }
    if pod.isFinished {
      reported = pod.phase == .succeeded ? .finished : .failing
    } else if pod.isBeingDeleted {
      reported = .waiting
    } else {
      reported = isStuck ? .failing : pod.isReady ? .running : .waiting
    }
    deadline = reported == .waiting ? Self.waitingSince(pod)?.adding(Self.grace) : nil
    let spec: Value = pod.object["spec"]
    let stopping: Int64 = min(max(pod.object["metadata"]["deletionGracePeriodSeconds"].integer ?? 0, 0), 365 * 86_400)
    let startups: [Duration] =
      deadline == nil ? [] : (spec["initContainers"].elements + spec["containers"].elements).map(Self.startupTime)
    allowance = Self.grace + (pod.isBeingDeleted ? .seconds(stopping) : startups.max() ?? .zero)
    isTimedByNode = deadline != nil && !pod.isBeingDeleted && pod.condition("Ready") != nil
    let edits: Int64 = max(pod.object["metadata"]["generation"].integer ?? 1, 1) - 1
    let crash: Timestamp? = pod.object["status"]["containerStatuses"].elements
      .compactMap { Self.lastCrash($0, edits: edits) }.max()
    // A run that is older than the pod's sandbox was ended with the former one, as by `martlet down`.
    let sandbox: Timestamp? = pod.condition("PodReadyToStartContainers")?["lastTransitionTime"].timestamp
    if let crash, crash >= sandbox ?? crash, !pod.isFinished, !pod.isBeingDeleted {
      crashEnd = crash.adding(Self.crashMemory)
    } else {
      crashEnd = nil
    }
  }

  /// The same pod with its times on the reader's clock, so that judging it compares no two clocks.
  ///
  /// - Parameters:
  ///   - written: when the pod was last written, at the latest. This also bounds the times of a clock that was set.
  ///   - lead: how far the node's clock is ahead of the reader's; nil if that is unknown.
  public func rebased(written: Timestamp, lead: Duration?) -> PodHealth {
    var pod: PodHealth = self
    if let deadline {
      let latest: Timestamp = written.adding(allowance)
      pod.deadline = (isTimedByNode ? lead : nil).map { min(deadline.adding(.zero - $0), latest) } ?? latest
    }
    pod.crashEnd = crashEnd.map { min($0.adding(.zero - (lead ?? .zero)), written.adding(Self.crashMemory)) }
    return pod
  }

  /// Whether a container's run has ended unseen, as by a reboot. Its exit code is then made up.
  static func isLost(_ run: Value) -> Bool { run["reason"].string?.hasSuffix("Unknown") == true }

  /// The end of a container's last run, if that was a short one and not its first.
  ///
  /// - Parameter edits: how often the pod's spec was changed. Each change may have stopped the container once.
  private static func lastCrash(_ status: Value, edits: Int64) -> Timestamp? {
    let run: Value = status["lastState"]["terminated"]
    // A container that is stopped exits normally, or by SIGKILL or SIGTERM.
    let mayBeStopped: Bool = [0, 137, 143].contains(run["exitCode"].integer) && run["reason"] != "OOMKilled"
    guard max(status["restartCount"].integer ?? 0, 0) - (mayBeStopped ? edits : 0) >= 2, status["state"].has("running"),
      !isLost(run), let start = run["startedAt"].timestamp,
      let end = run["finishedAt"].timestamp, end.since(start) < crashMemory
    else { return nil }
    return end
  }

  /// The state for the verdict, which remembers crashes.
  func judgedState(at now: Timestamp) -> State { crashEnd.map { now < $0 } == true ? .failing : state(at: now) }

  public func state(at now: Timestamp) -> State { deadline.map { $0 < now } == true ? .failing : reported }

  private static func waitingSince(_ pod: PodView) -> Timestamp? {
    if pod.isBeingDeleted { return pod.deletionTime }
    // A gated pod waits on purpose, and a pod with a completed container never becomes ready again.
    let hasCompleted: Bool =
      pod.object["spec"]["restartPolicy"] != "Always"
      && pod.object["status"]["containerStatuses"].elements.contains { $0["state"].has("terminated") }
    guard pod.object["spec"]["schedulingGates"].isEmpty, !hasCompleted else { return nil }
    var since: Timestamp? = pod.condition("Ready")?["lastTransitionTime"].timestamp ?? pod.creationTime
    let containers: [Value] = pod.object["spec"]["initContainers"].elements + pod.object["spec"]["containers"].elements
    for status in pod.statuses where status["ready"] != true || status["state"].has("terminated") {
      let spec: Value = containers.first { $0["name"] == status["name"] } ?? .null
      let isInit: Bool = pod.object["status"]["initContainerStatuses"].elements.contains(status)
      // An init container takes as long as it needs, and the pod's time begins when it ends.
      if isInit, spec["restartPolicy"] != "Always", status["state"].has("running") { return nil }
      let begun: Timestamp? =
        status["state"]["terminated"]["finishedAt"].timestamp
        ?? status["state"]["running"]["startedAt"].timestamp?.adding(startupTime(of: spec))
      if let begun { since = max(since ?? begun, begun) }
    }
    return since
  }

  /// How long a container's own probes let it start.
  private static func startupTime(of container: Value) -> Duration {
    func number(_ value: Value) -> Int64 { min(max(value.integer ?? 0, 0), 86_400) }
    let probe: Value = container["startupProbe"]
    return .seconds(
      number(probe["initialDelaySeconds"]) + number(probe["periodSeconds"]) * number(probe["failureThreshold"])
        + number(container["readinessProbe"]["initialDelaySeconds"]))
  }
}

extension PodView {
  /// The statuses of the init containers and the regular ones, in the order of their start.
  var statuses: [Value] {
    object["status"]["initContainerStatuses"].elements + object["status"]["containerStatuses"].elements
  }
}

/// Names an object.
public struct Subject: Sendable {
  let apiVersion: String
  public let kind: String
  public let namespace: String
  public let name: String
  public let uid: String

  public init(_ object: some ObjectView, apiVersion: String, kind: String) {
    (self.apiVersion, self.kind) = (apiVersion, kind)
    (namespace, name, uid) = (object.namespace, object.name, object.uid)
  }

  var value: Value {
    ["apiVersion": Value(apiVersion), "kind": Value(kind), "namespace": Value(namespace), "name": Value(name)]
  }
}
