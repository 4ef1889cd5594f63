import KubeAPI

/// What a ReplicaSet's controller does next: the pods to make, adopt and delete, and the status.
///
/// Source: Kubernetes, "ReplicaSet".
public struct ReplicaSetPlan: Sendable, Equatable {
  /// How many pods to make.
  public var create = 0
  /// Pods to delete, in the order in which they can best be spared.
  public var delete: [String] = []
  /// Pods without a controller that the selector matches.
  public var adopt: [String] = []
  /// Its pods that the selector no longer matches: they live on without it.
  public var release: [String] = []
  public var status: Value = [:]
  /// Its pods that are being deleted and still run.
  public var terminating: Int = 0
  /// Seconds until time alone makes another pod available; nil if only events can.
  public var checkAgainAfter: Int64?

  /// Pods made or deleted in one step, so that one large ReplicaSet doesn't hold up the others.
  static let mostPerStep = 500

  /// - Parameters:
  ///   - pods: those in the namespace that the selector matches or the ReplicaSet controls.
  ///   - siblings: the pods of the other ReplicaSets of its Deployment; asked for only where there are too many.
  public static func decide(
    _ set: ReplicaSetView, pods: [PodView], siblings: () -> [PodView] = { [] }, now: Timestamp
  ) -> ReplicaSetPlan {
    var plan = ReplicaSetPlan()
    let selector = set.selector
    let uid = set.uid
    // There may be thousands of pods, and who controls one takes a while to find.
    var active: [PodView] = []
    for pod in pods {
      let controller = pod.controllerUID
      if pod.isBeingDeleted {
        if controller == uid, !pod.isFinished, selector.matches(pod.labels) { plan.terminating += 1 }
      } else if !selector.matches(pod.labels) {
        if controller == uid { plan.release.append(pod.name) }
      } else if !pod.isFinished {
        if controller == uid { active.append(pod) }
        if controller == nil { plan.adopt.append(pod.name) }
      }
    }
    if set.isBeingDeleted {
      // Its pods are the garbage collector's.
      plan.adopt = []
      plan.release = []
    } else {
      // What is adopted counts once it is ours: until then nothing is made or deleted on its account.
      let difference = plan.adopt.isEmpty ? set.replicas - Int64(active.count) : 0
      if difference > 0 {
        plan.create = Int(min(difference, Int64(mostPerStep)))
      } else if difference < 0 {
        let count = Int(min(-difference, Int64(mostPerStep)))
        let neighbours = active + siblings().filter { !$0.isBeingDeleted && !$0.isFinished }
        let crowds = Dictionary(grouping: neighbours, by: \.nodeName).mapValues(\.count)
        plan.delete = active.sorted { spares($0, before: $1, crowds) }.prefix(count).map(\.name)
      }
    }
    let template = LabelSelector(labels: set.template["metadata"]["labels"])
    let minReadySeconds = set.minReadySeconds
    var (labeled, ready, available) = (0, 0, 0)
    for pod in active {
      if template.matches(pod.labels) { labeled += 1 }
      guard let condition = pod.condition("Ready"), condition["status"] == "True" else { continue }
      ready += 1
      guard minReadySeconds > 0 else {
        available += 1
        continue
      }
      guard let since = condition["lastTransitionTime"].timestamp else { continue }
      let left = minReadySeconds - now.since(since).components.seconds
      if left > 0 {
        plan.checkAgainAfter = min(plan.checkAgainAfter ?? left, left)
      } else {
        available += 1
      }
    }
    plan.status["replicas"] = Value(active.count)
    for (name, count) in [
      ("fullyLabeledReplicas", labeled), ("readyReplicas", ready), ("availableReplicas", available),
    ] where count > 0 {
      plan.status[name] = Value(count)
    }
    plan.status["observedGeneration"] = Value(set.generation)
    return plan
  }

  private static let costKey = "controller.kubernetes.io/pod-deletion-cost"

  /// Which of two pods is missed less: unbound before bound, pending before running, unready before
  /// ready, the one that its author calls cheaper, one with more others on its node, the one that became ready
  /// later, more restarts, the younger. Source: Kubernetes, "ReplicaSet", "Scaling down a ReplicaSet".
  ///
  /// - Parameter crowds: how many pods there are on each node, the Deployment's others among them.
  private static func spares(_ left: PodView, before right: PodView, _ crowds: [String: Int]) -> Bool {
    func rank(_ pod: PodView) -> (Int, Int, Int) {
      let phase =
        switch pod.phase {
        case .pending: 0
        case .unknown: 1
        default: 2
        }
      return (pod.nodeName.isEmpty ? 0 : 1, phase, pod.isReady ? 1 : 0)
    }
    if rank(left) != rank(right) { return rank(left) < rank(right) }
    func cost(_ pod: PodView) -> Int32 { pod.annotations[costKey].string.flatMap { Int32($0) } ?? 0 }
    if cost(left) != cost(right) { return cost(left) < cost(right) }
    let (crowd, other) = (crowds[left.nodeName] ?? 0, crowds[right.nodeName] ?? 0)
    if crowd != other { return crowd > other }
    let since = [left, right].map { $0.condition("Ready")?["lastTransitionTime"].timestamp }
    if left.isReady, let first = since[0], let second = since[1], first != second {
      return first > second
    }
    func restarts(_ pod: PodView) -> Int64 {
      pod.object["status"]["containerStatuses"].elements.map { $0["restartCount"].integer ?? 0 }
        .max() ?? 0
    }
    if restarts(left) != restarts(right) { return restarts(left) > restarts(right) }
    if left.creationTime != right.creationTime {
      return (left.creationTime ?? .distantPast) > (right.creationTime ?? .distantPast)
    }
    return left.name < right.name
  }
}

extension ReplicaSetPlan {
  /// A pod of the ReplicaSet's template.
  static func pod(of set: ReplicaSetView) -> Value {
    let template = set.template
    var metadata: Value = [
      "generateName": Value("\(set.name)-"), "namespace": Value(set.namespace),
    ]
    for part in ["labels", "annotations", "finalizers"] where !template["metadata"][part].isEmpty {
      metadata[part] = template["metadata"][part]
    }
    metadata["ownerReferences"] = [OwnerReference(controller: set.object).value]
    return [
      "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"],
    ]
  }
}
