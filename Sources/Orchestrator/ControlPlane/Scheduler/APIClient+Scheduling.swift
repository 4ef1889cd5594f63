import KubeAPI
import KubeClient

/// The requests that write the scheduler's decision for a pod to the API server.
extension APIClient {
  func bind(_ pod: PodView, to node: String) async throws {
    let binding: Value = [
      "apiVersion": "v1", "kind": "Binding",
      "metadata": ["name": Value(pod.name), "namespace": Value(pod.namespace), "uid": Value(pod.uid)],
      "target": ["apiVersion": "v1", "kind": "Node", "name": Value(node)],
    ]
    try await create(.pods, namespace: pod.namespace, binding, name: pod.name, subresource: "binding")
  }

  func preempt(_ victim: PodView) async throws {
    var condition: Value = .disruptionTarget(
      reason: "PreemptionByScheduler", message: "\(PodScheduler.name): preempting to accommodate a higher priority pod")
    condition["observedGeneration"] = victim.object["metadata"]["generation"]
    try await patchStatus(of: victim, ["conditions": [condition]])
    try await delete(.pods, namespace: victim.namespace, name: victim.name, uid: victim.uid)
  }

  /// Sets the condition `PodScheduled` to false, unless the pod's status is already up to date.
  ///
  /// - Parameter nominated: the node that has room for the pod soon; nil for none.
  func markUnschedulable(
    _ pod: PodView, _ message: String, reason: String = "Unschedulable", nominated: String?
  ) async throws {
    let known = pod.condition("PodScheduled")
    guard
      known?["status"] != "False" || known?["message"].string != message
        || pod.object["status"]["nominatedNodeName"].string != nominated
        || known?["observedGeneration"] != pod.object["metadata"]["generation"]
    else { return }
    let since: Timestamp? = known?["status"] == "False" ? known?["lastTransitionTime"].timestamp : nil
    let condition: Value = [
      "type": "PodScheduled", "status": "False", "reason": Value(reason), "message": Value(message),
      "lastTransitionTime": Value(since ?? Timestamp.now), "observedGeneration": pod.object["metadata"]["generation"],
    ]
    try await patchStatus(of: pod, ["nominatedNodeName": Value(nominated), "conditions": [condition]])
  }
}
