import KubeAPI
import KubeClient
import Primitives
import Synchronization

/// Deletes pods from nodes whose NoExecute taints they don't bear, or don't bear any longer.
/// Source: Kubernetes, "Taints and Tolerations", "Taint based Evictions".
struct TaintEvictionController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let pending = PendingEvictions()
    reconciler = Reconciler(name: "taint-eviction", queue: queue, workers: 8, log: context.log) {
      try await Self.reconcile($0, context, queue, pending)
    }
    context.informer(.pods).addHandler { change in
      let pod = PodView(change.object)
      switch change {
      case .deleted: return Self.cancel(pod, context, pending)
      case .updated(let old, _)
      where PodView(old).nodeName == pod.nodeName && PodView(old).tolerations == pod.tolerations
        && PodView(old).isReady == pod.isReady:
        return
      default: break
      }
      guard !pod.nodeName.isEmpty, !Self.isEvicted(pod),
        let node = context.informer(.nodes).get(name: pod.nodeName), Self.evicts(node)
      else { return }
      queue.add(ObjectKey(pod.object))
    }
    context.informer(.nodes).addHandler { change in
      let isRelevant =
        switch change {
        case .updated(let old, let new):
          NodeView(old).taints != NodeView(new).taints
            || NodeView(old).condition("Ready")?["reason"] != NodeView(new).condition("Ready")?["reason"]
        case .added(let node): Self.evicts(node)
        case .deleted: false
        }
      guard isRelevant else { return }
      let name = AnyObjectView(change.object).name
      for pod in context.informer(.pods).list(index: ControllerContext.byNode, name) {
        queue.add(ObjectKey(pod))
      }
    }
  }

  func run() async { await reconciler.run() }

  private static func evicts(_ node: Value) -> Bool {
    NodeView(node).taints.contains { $0["effect"] == "NoExecute" }
  }

  /// A pod that a user has deleted still gets the condition, by which a Job tells a disruption from a failure.
  private static func isEvicted(_ pod: PodView) -> Bool {
    pod.isBeingDeleted && pod.condition("DisruptionTarget")?["reason"] == "DeletionByTaintManager"
  }

  private static func hasMachineProblem(_ node: NodeView) -> Bool {
    node.condition("Ready")?["reason"].string == NodeView.machineProblem
  }

  /// A pod that serves stays on a node with a machine problem: its volumes may keep a successor from running elsewhere.
  /// It also stays while the taint outlasts the problem.
  static func taints(of node: NodeView, against pod: PodView) -> [Value] {
    guard pod.isReady, hasMachineProblem(node) || node.isReady else { return node.taints }
    return node.taints.filter { $0["key"].string != NodeHealthPlan.notReadyKey }
  }

  /// When a pod has to leave its node.
  enum Verdict: Comparable {
    case leaves(inSeconds: Int64)
    case stays
  }

  /// Whether a pod may stay on a node with these taints, and how long.
  ///
  /// - Parameter seen: since when the controller has watched the pod on its tainted node. Earlier time doesn't count.
  static func verdict(_ pod: PodView, taints: [Value], seen: Timestamp, now: Timestamp) -> Verdict {
    var verdict = Verdict.stays
    // One that came to a tainted node has its whole time, too.
    let arrival = pod.condition("PodScheduled")?["lastTransitionTime"].timestamp ?? .distantPast
    for taint in taints where taint["effect"] == "NoExecute" {
      // Of several tolerations the first counts, as in Kubernetes; one without a time bears it for ever.
      guard let toleration = pod.tolerations.first(where: { Taint.isTolerated(taint, by: $0) }) else {
        return .leaves(inSeconds: 0)
      }
      guard let seconds = toleration["tolerationSeconds"].integer else { continue }
      let since = max(taint["timeAdded"].timestamp ?? seen, seen, arrival)
      let left = max(0, max(0, seconds) - now.since(since).components.seconds)
      if case .leaves(let known) = verdict, known <= left { continue }
      verdict = .leaves(inSeconds: left)
    }
    return verdict
  }

  /// Judges each taint by how long it has been watched, since `kubectl taint` records no time.
  ///
  /// - Parameter starts: when each taint was first seen, by key; updated to the current taints.
  static func verdict(
    _ pod: PodView, on node: NodeView, starts: inout [String: Duration], observed: Duration, now: Timestamp
  ) -> Verdict {
    let known: [String: Duration] = exchange(&starts, with: [:])
    var earliest: Verdict = .stays
    for taint in taints(of: node, against: pod) where taint["effect"] == "NoExecute" {
      // A node that is not ready and then unreachable has one outage.
      let key: String = NodeHealthPlan.isEvictionTaint(taint) ? NodeHealthPlan.notReadyKey : taint["key"].string ?? ""
      let start: Duration = known[key] ?? observed
      let own: Verdict = verdict(pod, taints: [taint], seen: now.adding(start - observed), now: now)
      if own != .stays { starts[key] = start }
      earliest = min(earliest, own)
    }
    return earliest
  }

  private static func cancel(_ pod: PodView, _ context: ControllerContext, _ pending: PendingEvictions) {
    guard pending.forget(pod.uid), pod.condition("DisruptionTarget")?["reason"] != "DeletionByTaintManager" else {
      return
    }
    context.events.record(
      pod.object, .normal, reason: "TaintManagerEviction", message: "Cancelling deletion of Pod \(pod.key)")
  }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>,
    _ pending: PendingEvictions
  ) async throws {
    guard let object = context.informer(.pods).get(key) else { return }
    let pod = PodView(object)
    guard !isEvicted(pod),
      let node = context.informer(.nodes).get(name: pod.nodeName).map(NodeView.init)
    else { return }
    let (observed, now): (Duration, Timestamp) = (context.observed.elapsed(), .now)
    var starts: [String: Duration] = pending.starts(of: pod.uid)
    var decision: Verdict = verdict(pod, on: node, starts: &starts, observed: observed, now: now)
    if decision == .leaves(inSeconds: 0) {
      // The node may be back, or the pod have a new toleration, while the caches lag.
      let node: NodeView = NodeView(try await context.client.find(.nodes, name: node.name) ?? .null)
      guard let current = try await context.client.find(.pods, namespace: key.namespace, name: key.name),
        PodView(current).uid == pod.uid
      else { return }
      decision = verdict(PodView(current), on: node, starts: &starts, observed: observed, now: now)
    }
    switch decision {
    case .stays: return cancel(pod, context, pending)
    case .leaves(let seconds) where seconds > 0:
      pending.note(pod.uid, starts)
      return queue.add(key, after: .seconds(seconds))
    case .leaves:
      context.events.record(object, .normal, reason: "TaintManagerEviction", message: "Marking for deletion Pod \(key)")
    }
    do {
      try await context.client.disrupt(
        pod, reason: "DeletionByTaintManager", message: "Taint manager: deleting due to NoExecute taint")
    } catch let error as StatusError where error.code == 404 {}
  }
}

/// Since when pods are to leave that may still stay for a while, by uid and taint, on the `ObservedClock`.
private final class PendingEvictions: Sendable {
  private let pods: Mutex<[String: [String: Duration]]> = Mutex([:])

  func starts(of pod: String) -> [String: Duration] { pods.withLock { $0[pod] } ?? [:] }
  func note(_ pod: String, _ starts: [String: Duration]) { pods.withLock { $0[pod] = starts } }
  /// - Returns: whether an eviction was pending.
  func forget(_ pod: String) -> Bool { pods.withLock { $0.removeValue(forKey: pod) } != nil }
}
