import KubeAPI

/// Whom a StatefulSet's claims go with. The garbage collector acts on their owner references:
///
/// - none, where they are to stay;
/// - the set, where they go when it is deleted;
/// - their pod, once a smaller set doesn't have it any more, where they go with that.
///
/// Source: Kubernetes, "StatefulSets", "PersistentVolumeClaim retention".
enum ClaimOwners {
  /// The owner references that a claim should have; nil if it has them, or isn't the set's to decide for.
  ///
  /// - Parameters:
  ///   - isWanted: whether the set has that pod still.
  ///   - isReached: see `StatefulSetPlan.reached`. An owner that would delete the claim against the spec is removed
  ///     regardless, as after a scale-down that is undone while the pod terminates.
  static func references(
    of claim: Value, in set: AnyObjectView, pod: PodView, isWanted: Bool, isReached: Bool = true
  ) -> [Value]? {
    let ours = [OwnerReference(controller: set.object), OwnerReference(controller: pod.object)]
    let known = claim["metadata"]["ownerReferences"].elements
    /// Which of us a reference names, whatever its uid.
    func named(by reference: Value) -> OwnerReference? {
      let owner = OwnerReference(reference)
      return ours.first { $0.apiVersion == owner.apiVersion && $0.kind == owner.kind && $0.name == owner.name }
    }
    // One of our name that there was before: the claim is about to go with it.
    if known.contains(where: { reference in
      named(by: reference).map { $0.uid != reference["uid"].string } ?? false
    }) {
      return nil
    }
    let others = known.filter { named(by: $0) == nil }
    let own = known.filter { named(by: $0) != nil }
    if own.isEmpty, !isReached { return nil }
    let policy = set.object["spec"]["persistentVolumeClaimRetentionPolicy"]
    var owner: OwnerReference?
    if policy["whenScaled"] == "Delete", !isWanted, isReached || own.contains(where: { $0["kind"] == "Pod" }) {
      owner = ours[1]
    } else if policy["whenDeleted"] == "Delete" {
      owner = ours[0]
    }
    // What another controller has stays its own.
    if others.contains(where: { $0["controller"] == true }) { owner = nil }
    let isRight =
      own.count == (owner == nil ? 0 : 1)
      && own.allSatisfy { $0["uid"].string == owner?.uid && $0["controller"] == true }
    return isRight ? nil : others + (owner.map { [$0.value] } ?? [])
  }

  /// Whether another controller keeps a policy of `Delete` from applying to a claim.
  static func hasConflict(_ claim: Value, in set: AnyObjectView, pod: PodView) -> Bool {
    set.object["spec"]["persistentVolumeClaimRetentionPolicy"].members.contains { $0.value == "Delete" }
      && ![nil, set.uid, pod.uid].contains(AnyObjectView(claim).controllerUID)
  }

  /// Whether a claim goes with an earlier pod of this name, or with an earlier set of this set's name.
  static func isLeaving(_ claim: Value, before pod: String, in set: AnyObjectView) -> Bool {
    AnyObjectView(claim).isBeingDeleted
      || AnyObjectView(claim).ownerReferences.contains { owner in
        owner.apiVersion == "v1" && owner.kind == "Pod" && owner.name == pod
          || owner.apiVersion == "apps/v1" && owner.kind == "StatefulSet" && owner.name == set.name
            && owner.uid != set.uid
      }
  }
}
