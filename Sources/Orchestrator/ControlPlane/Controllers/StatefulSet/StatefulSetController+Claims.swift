import KubeAPI
import KubeClient

/// Creates a StatefulSet's claims, and gives them the owners that `ClaimOwners` chooses.
extension StatefulSetController {
  /// Queues a set when a claim of one of its pods is deleted or changes its owner.
  static func followClaims(_ context: ControllerContext, _ queue: WorkQueue<ObjectKey>) {
    context.informer(.volumeClaims).addHandler { change in
      let claim: AnyObjectView = AnyObjectView(change.object)
      if case .updated(let old, _) = change, AnyObjectView(old).controllerUID == claim.controllerUID { return }
      for pod in context.informer(.pods).unordered(index: ControllerContext.byClaim, claim.key) {
        guard let owner = AnyObjectView(pod).controller, owner.kind == "StatefulSet" else { continue }
        queue.add(ObjectKey(namespace: claim.namespace, name: owner.name))
      }
    }
  }

  /// Makes a pod's claim, unless it is there from an earlier pod of that name.
  ///
  /// The cache isn't asked. If it missed that the claim is leaving, the new pod would keep the claim from going, and no
  /// kubelet would start that pod.
  static func create(claim: Value, for pod: String, in set: AnyObjectView, _ context: ControllerContext) async throws {
    let name: String = AnyObjectView(claim).name
    if let known = try await context.client.find(.volumeClaims, namespace: set.namespace, name: name) {
      guard ClaimOwners.isLeaving(known, before: pod, in: set) else { return }
      if AnyObjectView(known).isBeingDeleted { throw StatusError.badRequest("pvc \(name) is being deleted") }
      throw StatusError.conflict(
        GroupResource(group: "", resource: "persistentvolumeclaims"), name: name, why: "the claim's owner is gone")
    }
    do {
      try await context.client.create(.volumeClaims, namespace: set.namespace, claim)
      context.events.record(
        set.object, .normal, reason: "SuccessfulCreate",
        message: "Create Claim \(name) Pod \(pod) in StatefulSet \(set.name) success")
    } catch let error as StatusError where error.reason == .alreadyExists || error.isTerminating {
      return
    } catch {
      context.events.record(
        set.object, .warning, reason: "FailedCreate",
        message: "Create Claim \(name) for Pod \(pod) in StatefulSet \(set.name) failed error: \(error)")
      throw error
    }
  }

  /// Creates the claims that pending pods lack, and corrects the owners of the others.
  static func keepClaims(
    of pods: [PodView], reached: Set<String>, _ set: AnyObjectView, _ context: ControllerContext
  ) async throws {
    // What a set that is being deleted owns is the garbage collector's.
    if set.isBeingDeleted { return }
    // One refused write must not delay the rescue of another pod's claim.
    var failure: (any Error)?
    for pod in pods {
      for claim in StatefulSetPlan.claims(of: set, pod: pod.name) {
        do {
          try await keep(claim, of: pod, isReached: reached.contains(pod.name), set, context)
        } catch let error where !error.leavesOutcomeUnknown {
          failure = error
        }
      }
    }
    if let failure { throw failure }
  }

  private static func keep(
    _ wanted: Value, of pod: PodView, isReached: Bool, _ set: AnyObjectView, _ context: ControllerContext
  ) async throws {
    guard let ordinal: Int64 = StatefulSetPlan.ordinal(of: pod.name, in: set.name) else { return }
    let isWanted: Bool = StatefulSetPlan.wants(set, ordinal: ordinal)
    let name: String = AnyObjectView(wanted).name
    var known: Value? = context.informer(.volumeClaims).get(namespace: set.namespace, name: name)
    // The pod's end decides the claim's fate, and may come before the cache shows the claim or its last owner.
    if set.object["spec"]["persistentVolumeClaimRetentionPolicy"]["whenScaled"] == "Delete",
      isWanted ? pod.isBeingDeleted : known == .none
    {
      known = try await context.client.find(.volumeClaims, namespace: set.namespace, name: name)
    }
    let isPending: Bool = isWanted && isReached && pod.phase == .pending && !pod.isBeingDeleted
    if isWanted, isReached, !pod.claims.contains(where: { $0.claim == name }) {
      context.events.record(
        set.object, .warning, reason: "FailedUpdate",
        message: "Pod \(pod.name) lacks the claim \(name), and gets it when the pod is replaced")
    }
    guard var claim: Value = known else {
      if isPending { try await create(claim: wanted, for: pod.name, in: set, context) }
      return
    }
    let owners: [Value]? = ClaimOwners.references(
      of: claim, in: set, pod: pod, isWanted: isWanted, isReached: isReached)
    if isPending || owners != nil, ClaimOwners.hasConflict(claim, in: set, pod: pod) {
      context.events.record(
        set.object, .warning, reason: "ConflictingController",
        message: "PersistentVolumeClaim \(name) has another controller, so the retention policy is ignored for it")
    }
    guard let owners else { return }
    // A set that was just deleted with `--cascade=orphan` must not take the claim back, and so have it collected.
    if AnyObjectView(claim).controllerUID == nil, try await !Adoption.isPossible(by: set.object, .statefulSets, context)
    {
      return
    }
    claim["metadata"]["ownerReferences"] = .array(owners)
    func write() async throws { try await context.client.update(.volumeClaims, claim) }
    // The events of a pod's creation and deletion already stand for its claims.
    if isPending || !isWanted { return try await write() }
    try await reporting("Update", pod: pod.name, in: set, context, write)
  }
}
