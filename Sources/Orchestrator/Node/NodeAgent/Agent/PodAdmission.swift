import HostEnvironment
import KubeAPI
import Synchronization

/// Whether the node takes a pod that was bound to it.
///
/// ## The problem
/// Not every pod comes from the scheduler (`spec.nodeName` in a manifest is enough), and the scheduler may know less
/// than the node. Two pods with one host port would take each other's traffic.
///
/// ## The design
/// Before anything of a pod is made its worker asks here, once. The pod is held against the others that the API has
/// for this node and that have begun, or were taken a moment ago, which the API doesn't tell yet. What has ended there
/// doesn't count any more: whoever saw that end first, the scheduler for one, is not contradicted here. A pod that
/// isn't taken has failed for good, for the reasons that Kubernetes gives.
///
/// Workers ask in any order, so room is first set aside for the older pods that have not asked yet. A critical pod that
/// lacks room is promised it at once, and waits until the victims of ``CriticalPreemption`` have ended.
final class PodAdmission: Sendable {
  struct Rejection: Error, Equatable {
    var reason: String
    var message: String

    /// The status of a pod that was not taken.
    func status(of pod: PodManifest, now: Timestamp) -> Value {
      var status: Value = [
        "phase": "Failed", "reason": Value(reason), "message": Value("Pod was rejected: \(message)"),
        "startTime": Value(now), "qosClass": pod.qosClass,
      ]
      status["observedGeneration"] = pod.object["metadata"]["generation"]
      return status
    }
  }

  /// The pod fits once preempted pods have ended, so its worker must ask again.
  struct WaitsForVictims: Error {}

  /// What this run of the agent has decided, by pod UID. Entries go when their pods end.
  private struct Ledger {
    /// What pods were promised. The API may not show it yet.
    var admitted: [String: PodAllocation] = [:]
    /// Pods that did not fit, and no longer come before younger ones.
    var passedOver: Set<String> = []
    /// Until when the end of each preempted pod is awaited.
    var preempted: [String: MonotonicTime] = [:]
  }

  /// How long a preempted pod is awaited beyond its grace period. A stuck pod must not keep a critical one out.
  private static let victimTimeout: Duration = .seconds(15)

  private let sysctls: SysctlAllowlist
  private let node: (@Sendable (_ resourceVersion: String) async throws -> Value)?
  private let pods: @Sendable () -> [Value]
  private let pressure: PressureState?
  private let preempt: @Sendable (PodView) -> Void
  private let staticPodStarts: @Sendable (PodView) -> Void
  private let ledger: Mutex<Ledger> = Mutex(Ledger())

  /// For static pods: they run without an API server, and come before all others.
  init(sysctls: SysctlAllowlist, staticPodStarts: @escaping @Sendable (PodView) -> Void = { _ in }) {
    self.sysctls = sysctls
    self.staticPodStarts = staticPodStarts
    node = nil
    pods = { [] }
    pressure = nil
    preempt = { _ in }
  }

  /// - Parameters:
  ///   - node: gives the node as the API has it, no older than a version.
  ///   - pods: gives the API's pods of this node, from a cache.
  ///   - preempt: begins to stop a pod. It is called under a lock, and must not block.
  init(
    sysctls: SysctlAllowlist, node: @escaping @Sendable (_ resourceVersion: String) async throws -> Value,
    pods: @escaping @Sendable () -> [Value], pressure: PressureState? = nil,
    preempt: @escaping @Sendable (PodView) -> Void = { _ in }
  ) {
    self.pressure = pressure
    self.sysctls = sysctls
    self.node = node
    self.pods = pods
    self.preempt = preempt
    staticPodStarts = { _ in }
  }

  /// The admission of this node's static pods. A static pod starts at once, and room is made meanwhile if the API
  /// server answers.
  func forStaticPods() -> PodAdmission {
    PodAdmission(sysctls: sysctls) { pod in
      Task { if let node: Value = try? await self.node?("") { self.makeRoom(forStatic: pod, on: NodeView(node)) } }
    }
  }

  var isForStaticPods: Bool { node == nil }

  /// Why the node doesn't take the pod; nil if it does.
  ///
  /// - Throws: if the API can't be asked now, or ``WaitsForVictims``.
  func rejection(of pod: PodManifest) async throws -> Rejection? {
    let asking: PodView = PodView(pod.object)
    var rejection: Rejection? = localRejection(of: asking)
    if rejection == nil, let node {
      // What was true of the node when the pod was bound to it counts, at least.
      rejection = try judge(asking, on: NodeView(await node(asking.resourceVersion)))
    }
    guard let rejection else {
      staticPodStarts(asking)
      return nil
    }
    AgentMetrics.countRejection(rejection.reason)
    ledger.withLock { $0.admitted[asking.uid] = nil }
    return rejection
  }

  func judge(_ pod: PodView, on node: NodeView) throws -> Rejection? {
    try ledger.withLock { try judge(pod, on: node, &$0) }
  }

  func makeRoom(forStatic pod: PodView, on node: NodeView) {
    ledger.withLock { ledger in
      // The pod's mirror has its name, but another UID.
      let staying: [PodView] = others(than: pod.uid, &ledger).filter {
        $0.key != pod.key && ledger.preempted[$0.uid] == nil
      }
      _ = makeRoom(for: pod, on: node, among: staying, &ledger)
    }
  }

  /// The objections that need neither the Node nor the other pods.
  private func localRejection(of pod: PodView) -> Rejection? {
    EvictionRanking.rejection(of: pod, under: pressure?.conditions ?? [])
      ?? forbiddenSysctl(in: pod.object).map { Rejection(reason: "SysctlForbidden", message: $0) }
  }

  private func judge(_ pod: PodView, on node: NodeView, _ ledger: inout Ledger) throws -> Rejection? {
    // A pod that was preempted before it asked is ended by its worker, and must preempt nobody.
    if ledger.preempted[pod.uid] != nil { return nil }
    let taken: [PodView] = others(than: pod.uid, &ledger)
    var staying: [PodView] = taken.filter { ledger.preempted[$0.uid] == nil }
    for older in waiting(before: pod, ledger) {
      if localRejection(of: older) == nil, Self.rejection(of: older, by: node, beside: staying) == nil {
        ledger.admitted[older.uid] = PodAllocation(askedBy: older.object)
        staying.append(older)
      } else {
        ledger.passedOver.insert(older.uid)
      }
    }
    let isCritical: Bool = EvictionRanking.isCritical(pod)
    if let rejection = Self.rejection(of: pod, by: node, beside: staying, mayPreempt: isCritical) { return rejection }
    if isCritical, let rejection = makeRoom(for: pod, on: node, among: staying, &ledger) { return rejection }
    ledger.admitted[pod.uid] = PodAllocation(askedBy: pod.object)
    if ledger.preempted.isEmpty { return nil }
    let present: [PodView] = others(than: pod.uid, &ledger).filter { other in
      ledger.preempted[other.uid].map { MonotonicTime.now < $0 } ?? true
    }
    guard Self.rejection(of: pod, by: node, beside: present) == nil else { throw WaitsForVictims() }
    return nil
  }

  /// - Returns: a rejection if preemption can't help. Then no pod is preempted.
  private func makeRoom(
    for pod: PodView, on node: NodeView, among staying: [PodView], _ ledger: inout Ledger
  ) -> Rejection? {
    let shortages: [Shortage] = Self.shortages(for: pod, on: node, beside: staying)
    guard let first: Shortage = shortages.first else { return nil }
    switch CriticalPreemption.victims(for: pod, shortages, among: staying) {
    case .failure(let rejection): return rejection
    case .success(let victims):
      for victim in victims {
        ledger.preempted[victim.uid] = .after(seconds: victim.gracePeriodSeconds) + Self.victimTimeout
        AgentMetrics.countPreemption(for: first.resource)
        preempt(victim)
      }
      return nil
    }
  }

  /// The older pods that have not been judged, oldest first. Within a second, the order of the last writes counts.
  private func waiting(before pod: PodView, _ ledger: Ledger) -> [PodView] {
    func age(_ pod: PodView) -> (Int64, UInt64) {
      (pod.creationTime?.secondsSinceEpoch ?? 0, UInt64(pod.resourceVersion) ?? 0)
    }
    let unjudged: [PodView] = pods().map { PodView($0) }.filter {
      !Self.hasBegun($0) && $0.uid != pod.uid && ledger.admitted[$0.uid] == nil && !ledger.passedOver.contains($0.uid)
    }
    return unjudged.filter { !$0.isBeingDeleted && !$0.isFinished && age($0) < age(pod) }.sorted { age($0) < age($1) }
  }

  private static func hasBegun(_ pod: PodView) -> Bool {
    !pod.object["status"]["startTime"].isNull || EvictionRanking.isStatic(pod)
  }

  /// Whether the node has room for what a pod that it has taken newly asks for.
  ///
  /// - Throws: if the API can't be asked now.
  func resize(of pod: PodManifest) async throws -> PodLifecycle.ResizeVerdict {
    guard let node else { return .granted }
    let view = NodeView(try await node(pod.object["metadata"]["resourceVersion"].string ?? ""))
    return ledger.withLock { ledger in
      let asking: PodView = PodView(pod.object)
      let taken: [PodView] = others(than: pod.uid, &ledger)
      var verdict: PodLifecycle.ResizeVerdict = Self.resize(of: asking, on: view, beside: taken)
      if verdict == .granted {
        let promised: PodAllocation = ledger.admitted[pod.uid] ?? PodAllocation(reportedBy: pod.object)
        let later: [PodView] = grantingResizes(before: PodView(promised.applied(to: pod.object)), on: view, to: taken)
        verdict = Self.resize(of: asking, on: view, beside: later)
      }
      if verdict == .granted { ledger.admitted[pod.uid] = PodAllocation(askedBy: pod.object) }
      return verdict
    }
  }

  /// The other pods as they will be once the deferred resizes that rank before a pod's, and fit, are granted. Each
  /// worker retries on its own timer, so without this the first to ask would get the room.
  ///
  /// - Parameter pod: as if it asked for what it was promised.
  private func grantingResizes(before pod: PodView, on node: NodeView, to taken: [PodView]) -> [PodView] {
    let all: [PodView] = pods().map { PodView($0) }
    let earlier: [PodView] = all.filter {
      Self.deferral(of: $0) != nil && !$0.isBeingDeleted && Self.resizeRank($0) < Self.resizeRank(pod)
    }
    var result: [PodView] = taken
    for rival in earlier.sorted(by: { Self.resizeRank($0) < Self.resizeRank($1) }) {
      guard let index: Int = result.firstIndex(where: { $0.uid == rival.uid }) else { continue }
      var rest: [PodView] = result
      rest[index] = pod
      if Self.resize(of: rival, on: node, beside: rest) == .granted { result[index] = rival }
    }
    return result
  }

  /// Since when a pod's resize has waited for room; nil if it doesn't.
  static func deferral(of pod: PodView) -> Timestamp? {
    guard let pending: Value = pod.condition("PodResizePending"), pending["reason"] == "Deferred" else { return nil }
    return pending["lastTransitionTime"].timestamp
  }

  /// The lowest comes first: higher priority, then Guaranteed pods, then the longest wait. Source: KEP-1287.
  private static func resizeRank(_ pod: PodView) -> (Int64, Int, Int64, String) {
    (-pod.priority, pod.qosClass == .guaranteed ? 0 : 1, deferral(of: pod)?.secondsSinceEpoch ?? Int64.max, pod.key)
  }

  /// The other pods that the node has taken, as if they asked for what they were promised.
  private func others(than uid: String, _ ledger: inout Ledger) -> [PodView] {
    let known = pods().map { PodView($0) }
    let uids = Set(known.map(\.uid))
    ledger.admitted = ledger.admitted.filter { uids.contains($0.key) }
    ledger.preempted = ledger.preempted.filter { uids.contains($0.key) }
    ledger.passedOver.formIntersection(uids)
    var others: [PodView] = []
    for other in known where other.uid != uid && !other.isFinished {
      let promised = ledger.admitted[other.uid]
      if promised == nil, !Self.hasBegun(other) { continue }
      others.append(PodView((promised ?? PodAllocation(reportedBy: other.object)).applied(to: other.object)))
    }
    return others
  }

  /// What is wrong with the kernel parameters that the pod wants; nil if nothing is.
  func forbiddenSysctl(of pod: PodManifest) -> String? { forbiddenSysctl(in: pod.object) }

  private func forbiddenSysctl(in pod: Value) -> String? {
    sysctls.objection(to: pod["spec"]).map { "forbidden sysctl: \($0)" }
  }
}
