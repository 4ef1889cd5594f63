import KubeAPI

/// A bound claim's condition `Unused`, whose `lastTransitionTime` says since when no pod has needed the claim.
///
/// Unlike the protection from deletion, it counts pods that wait for a node, and not those that have finished.
enum ClaimUsage {
  private static let type: String = "Unused"

  /// Whether a pod keeps its claims in use.
  static func isUser(_ pod: PodView) -> Bool {
    guard pod.isBeingDeleted, !pod.isFinished else { return !pod.isFinished }
    return ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"].contains { list in
      pod.object["status"][list].elements.contains { !$0["state"].has("terminated") && !$0["state"].has("waiting") }
    }
  }

  /// - Parameter pods: of the claim's namespace.
  static func isUsed(_ claim: VolumeClaimView, by pods: [PodView]) -> Bool {
    pods.contains { pod in
      isUser(pod) && pod.claims.contains { $0.claim == claim.name && (!$0.isOwn || claim.controllerUID == pod.uid) }
    }
  }

  /// The claim with its new condition; nil if it needs no write.
  static func update(_ claim: VolumeClaimView, isUsed: Bool, now: Timestamp) -> Value? {
    let status: String = isUsed ? "False" : "True"
    guard claim.object["status"]["phase"] == "Bound", !claim.isBeingDeleted,
      claim.condition(type)?["status"].string != status
    else { return nil }
    var updated: Value = claim.object
    updated.setCondition(
      type, status: status, reason: isUsed ? "PodUsingPVC" : "NoPodsUsingPVC",
      message: "\(isUsed ? "A pod is" : "No pods are") currently referencing this PVC", now: now)
    return updated
  }
}
