import KubeAPI

/// The writes to pods that scheduler and controllers have in common.
extension APIClient {
  /// Merges fields and conditions into the status of this pod, and of no other that has taken its name.
  @discardableResult
  public func patchStatus(of pod: PodView, _ status: Value) async throws -> Value {
    try await patch(
      .pods, namespace: pod.namespace, name: pod.name, .strategicMerge,
      ["metadata": ["uid": Value(pod.uid)], "status": status], subresource: "status")
  }

  /// Sets the pod's `DisruptionTarget` condition and deletes the pod. Disruption budgets aren't checked.
  public func disrupt(_ pod: PodView, reason: String, message: String) async throws {
    var condition: Value = .disruptionTarget(reason: reason, message: message)
    condition["observedGeneration"] = pod.object["metadata"]["generation"]
    try await patchStatus(of: pod, ["conditions": [condition]])
    try await delete(.pods, namespace: pod.namespace, name: pod.name, uid: pod.uid)
  }
}

extension Value {
  /// The pod condition `DisruptionTarget`, true from now on.
  public static func disruptionTarget(reason: String, message: String) -> Value {
    [
      "type": "DisruptionTarget", "status": "True", "reason": Value(reason), "message": Value(message),
      "lastTransitionTime": Value(Timestamp.now),
    ]
  }
}
