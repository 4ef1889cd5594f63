import KubeAPI

/// Says in words why a pod isn't running and ready, or why one of its containers was restarted.
///
/// A pod's status lacks many causes. A missing ConfigMap and a failed probe show only in its events.
public struct PodCause: Sendable {
  /// Nil for a pod without trouble.
  public private(set) var text: String?
  /// The container whose log may say more.
  public private(set) var container: String?
  /// Whether that log is the one of the container's previous run.
  public private(set) var isPreviousRun: Bool = false

  private let events: [Value]

  /// - Parameter events: the pod's, in any order. Without them, the cause is less exact.
  public init(_ pod: PodView, events: [Value]) {
    self.events = Events.newestFirst(events)
    text = cause(of: pod)
  }

  public var value: Value {
    ["cause": Value(text), "container": Value(container), "previous": Value(isPreviousRun)]
  }

  private mutating func cause(of pod: PodView) -> String? {
    if pod.phase == .succeeded { return nil }
    if pod.isBeingDeleted {
      let finalizers: String = pod.finalizers.joined(separator: ", ")
      return finalizers.isEmpty
        ? "The pod is stopping." : "The pod is deleted, and waits for the finalizers \(finalizers)."
    }
    if pod.phase == .failed, let message = pod.object["status"]["message"].string { return message }
    if pod.nodeName.isEmpty {
      return pod.condition("PodScheduled")?["message"].string ?? "No scheduler has looked at the pod yet."
    }
    for status in pod.statuses {
      if let text = failure(of: status) { return text }
    }
    if !pod.isReady, let text = wait(of: pod) { return text }
    for status in pod.statuses where status["state"].has("running") && status["lastState"].has("terminated") {
      let last: Value = status["lastState"]["terminated"]
      let name: String = blame(status, isPreviousRun: true)
      return "The last run of container \(name) \(ending(last, of: name))"
    }
    return nil
  }

  private mutating func blame(_ status: Value, isPreviousRun: Bool) -> String {
    (container, self.isPreviousRun) = (status["name"].string, isPreviousRun)
    return container ?? ""
  }

  private mutating func failure(of status: Value) -> String? {
    let (waiting, ended): (Value, Value) = (status["state"]["waiting"], status["state"]["terminated"])
    let reason: String = waiting["reason"].string ?? ""
    if ended["exitCode"].integer ?? 0 != 0 || reason == "CrashLoopBackOff" {
      let name: String = blame(status, isPreviousRun: ended.isNull)
      return "Container \(name) \(ending(ended.isNull ? status["lastState"]["terminated"] : ended, of: name))"
    }
    guard !PodHealth.startReasons.contains(reason) else { return nil }
    return "Container \(status["name"].string ?? "") can't start: \(waiting["message"].string ?? reason)"
  }

  /// The cause for a pod that is not ready, although its status shows no error.
  private mutating func wait(of pod: PodView) -> String? {
    if let status = pod.statuses.first(where: { $0["state"].has("running") && $0["ready"] != true }) {
      let name: String = blame(status, isPreviousRun: false)
      let since: Timestamp? = status["state"]["running"]["startedAt"].timestamp
      if let probe = message("Unhealthy", of: name, since: since) { return "Container \(name) is not ready. \(probe)" }
      let isInit: Bool = pod.object["status"]["initContainerStatuses"].elements.contains(status)
      return isInit ? "Init container \(name) is still running." : "Container \(name) runs, but is not ready."
    }
    if !pod.statuses.isEmpty, pod.statuses.allSatisfy({ $0["ready"] == true }) {
      return pod.condition("Ready")?["message"].string ?? "The pod's node, \(pod.nodeName), is not reporting."
    }
    return Events.warning(in: events) ?? events.first?["message"].string
      ?? "The node \(pod.nodeName) has not started the pod yet."
  }

  /// The rest of a sentence about a container's run.
  private func ending(_ run: Value, of name: String) -> String {
    let (code, since): (Int64, Timestamp?) = (run["exitCode"].integer ?? 0, run["startedAt"].timestamp)
    if run["reason"] == "OOMKilled" { return "ran out of memory." }
    if run["reason"] == "StartError" { return "could not start: \(run["message"].string ?? "")" }
    if PodHealth.isLost(run) { return "ended unseen, as when its machine stops." }
    // Nodes ration repeated events, so the event of an earlier run has to stand for a run that ended by a signal.
    let isSignal: Bool = (129..<160).contains(code)
    for (probe, title) in [("liveness", "Liveness"), ("startup", "Startup")]
    where message("Killing", of: name, since: isSignal ? nil : since, beginning: "Container \(name) failed \(probe)")
      != nil
    {
      return "was killed because it failed its \(probe) probe."
        + (message("Unhealthy", of: name, since: nil, beginning: title).map { " \($0)" } ?? "")
    }
    let message: String = run["message"].string.map { " It said: \($0)" } ?? ""
    return (isSignal ? "was killed by signal \(code - 128)." : "exited with code \(code).") + message
  }

  private func message(_ reason: String, of container: String, since: Timestamp?, beginning: String = "") -> String? {
    events.first { event in
      event["reason"].string == reason && event["message"].string?.hasPrefix(beginning) == true
        && event["involvedObject"]["fieldPath"].string?.hasSuffix("{\(container)}") != false
        && Events.time(of: event) >= since ?? Timestamp(secondsSinceEpoch: 0)
    }?["message"].string
  }
}

/// Reads events of the core API, whichever API they were written through.
public enum Events {
  public static func time(of event: Value) -> Timestamp {
    [
      event["series"]["lastObservedTime"], event["lastTimestamp"], event["eventTime"],
      event["metadata"]["creationTimestamp"],
    ]
    .compactMap(\.timestamp).first ?? Timestamp(secondsSinceEpoch: 0)
  }

  /// Times are whole seconds, so the revision decides among the events of one second.
  public static func newestFirst(_ events: [Value]) -> [Value] {
    events.map { (time(of: $0), Int64(AnyObjectView($0).resourceVersion) ?? 0, $0) }
      .sorted { ($0.0, $0.1) > ($1.0, $1.1) }.map(\.2)
  }

  /// Why a claim gets no volume, from its events; nil unless the newest one says so.
  public static func refusal(ofClaim name: String, in events: [Value]) -> String? {
    guard let newest = newestFirst(events.filter { $0["reason"] != "ExternalProvisioning" }).first,
      newest["type"] == "Warning"
    else { return nil }
    return "The claim \(name) has no volume: \(newest["message"].string ?? "")"
  }

  /// The message of the newest warning, unless the scheduler has solved that since.
  static func warning(in events: [Value]) -> String? {
    newestFirst(events).first { $0["type"] == "Warning" && $0["reason"] != "FailedScheduling" }?["message"].string
  }
}
