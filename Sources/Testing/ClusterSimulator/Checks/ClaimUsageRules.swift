import KubeAPI

/// A bound claim's condition `Unused` says whether a pod needs the claim.
enum ClaimUsageRules {
  private static func uses(_ object: AnyObjectView, _ claim: AnyObjectView) -> Bool {
    let pod: PodView = PodView(object.object)
    return pod.namespace == claim.namespace && pod.isActive && pod.claims.contains { $0.claim == claim.name }
  }

  /// A claim is reported as unused only if it has had no pod at some moment.
  static func check(_ past: Past) {
    let claim: AnyObjectView = past.write.object
    guard claim.condition("Unused")?["status"] == "True",
      AnyObjectView(past.write.old).condition("Unused")?["status"] != "True"
    else { return }
    past.story.check(
      past.ever("Pod", { uses($0, claim) }, holds: \.isEmpty), .reasons, claim, "is reported as unused, and has a pod")
  }

  static func difference(of claim: AnyObjectView, _ state: ClusterState) -> String? {
    let isUsed: Bool = state.all("Pod").contains { uses($0, claim) }
    if state.newestSince == nil { return claim.condition("Unused") == nil ? nil : "has a later version's condition" }
    guard claim.status["phase"] == "Bound" else { return nil }
    return claim.condition("Unused")?["status"].string == (isUsed ? "False" : "True") ? nil : "misreports its use"
  }
}
