import KubeAPI
import KubeClient

/// Resets `DisruptionTarget` on a pod whose eviction or preemption was abandoned.
///
/// Otherwise a Job's failure policy would take a later crash of the pod for a disruption.
struct StaleDisruptionController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue: WorkQueue<ObjectKey> = WorkQueue()
    reconciler = Reconciler(name: "stale_pod_disruption", queue: queue, workers: 1, log: context.log) { key in
      guard let pod = context.informer(.pods).get(key).map(PodView.init), let left = Self.timeLeft(for: pod, now: .now)
      else { return }
      if left > .zero { return queue.add(key, after: left) }
      var condition: Value = [
        "type": "DisruptionTarget", "status": "False", "lastTransitionTime": Value(Timestamp.now),
      ]
      condition["observedGeneration"] = pod.object["metadata"]["generation"]
      for field in ["reason", "message"] { condition.set(field, to: .null) }
      // The version protects the condition of a new eviction that the cache doesn't show yet.
      try await context.client.patch(
        .pods, namespace: key.namespace, name: key.name, .strategicMerge,
        ["metadata": ["resourceVersion": Value(pod.resourceVersion)], "status": ["conditions": [condition]]],
        subresource: "status")
    }
    context.informer(.pods).addHandler { change in
      if let left = Self.timeLeft(for: PodView(change.object), now: .now) {
        queue.add(ObjectKey(change.object), after: left)
      }
    }
  }

  func run() async { await reconciler.run() }

  /// The time until the pod's condition is stale; nil if it never will be. A kubelet ends a pod without deleting it.
  static func timeLeft(for pod: PodView, now: @autoclosure () -> Timestamp) -> Duration? {
    guard let condition = pod.condition("DisruptionTarget"), condition["status"] == "True",
      condition["reason"] != "TerminationByKubelet", !pod.isBeingDeleted, !pod.isFinished
    else { return nil }
    return .seconds(DisruptionPlan.patience) - now().since(condition["lastTransitionTime"].timestamp ?? .distantPast)
  }
}
