import KubeAPI
import KubeClient

/// Removes finished pods from the reservations of their ResourceClaims, deallocates a claim when its last consumer is
/// gone, and deletes the claims that were generated for such pods.
///
/// Each write names the claim's version, so it fails if the scheduler has reserved the claim for another pod meanwhile.
struct ClaimReleaseController: Sendable {
  private let context: ControllerContext
  private let claims: Informer
  private let queue: WorkQueue<ObjectKey>

  init(_ context: ControllerContext, _ caches: DeviceCaches) {
    (self.context, claims, queue) = (context, caches.claims, caches.makeClaimQueue(context))
  }

  func run() async {
    await Reconciler(name: "resource_claim_release", queue: queue, workers: 4, log: context.log) { key in
      do { try await reconcile(key) } catch let error as StatusError where error.code == 404 {}
    }.run()
  }

  /// Whether to deallocate the claim. Without the scheduler's finalizer, another component is responsible for that.
  static func deallocates(_ claim: ResourceClaimView, keeping kept: [Value]) -> Bool {
    kept.isEmpty && claim.isAllocated && (!claim.reservedFor.isEmpty || claim.isBeingDeleted)
      && claim.finalizers.contains(ResourceClaimView.finalizer)
  }

  private func reconcile(_ key: ObjectKey) async throws {
    guard var claim: ResourceClaimView = claims.get(key).map(ResourceClaimView.init) else { return }
    var kept: [Value] = []
    for user in claim.reservedFor {
      if user["resource"] == "pods", user["apiGroup"].string ?? "" == "" {
        let pod: PodView? = try await pod(user["name"].string ?? "", uid: user["uid"].string, of: claim)
        guard let pod, Self.mayUse(pod, claim) else { continue }
      }
      kept.append(user)
    }
    let deallocates: Bool = Self.deallocates(claim, keeping: kept)
    if deallocates || kept != claim.reservedFor {
      claim = ResourceClaimView(try await context.client.reserve(claim, for: kept, deallocating: deallocates))
    }
    guard kept.isEmpty else { return }
    // Any other unallocated claim with the finalizer is about to be allocated.
    if deallocates || claim.isBeingDeleted, claim.finalizers.contains(ResourceClaimView.finalizer) {
      return try await context.remove(finalizer: ResourceClaimView.finalizer, from: claim, .resourceClaims)
    }
    // If the pod no longer exists, the garbage collector deletes its claims.
    guard !claim.isBeingDeleted, let owner: OwnerReference = claim.controller,
      let pod: PodView = context.informer(.pods).get(namespace: claim.namespace, name: owner.name).map(PodView.init),
      pod.uid == owner.uid, !Self.mayUse(pod, claim)
    else { return }
    try await context.client.delete(.resourceClaims, unchanged: claim.object)
  }

  /// A scheduler that was interrupted can leave a claim for extended resources behind, and bind the pod with another.
  static func mayUse(_ pod: PodView, _ claim: ResourceClaimView) -> Bool {
    let isLeftOver: Bool =
      claim.isForExtendedResources && !pod.nodeName.isEmpty && !pod.resourceClaimNames.contains(claim.name)
    return !pod.willNeverRun && !isLeftOver
  }

  /// Nil only if the API server says that the pod is gone.
  private func pod(_ name: String, uid: String?, of claim: ResourceClaimView) async throws -> PodView? {
    var found: Value? = context.informer(.pods).get(namespace: claim.namespace, name: name)
    if found?["metadata"]["uid"].string != uid {
      found = try await context.findCurrent(.pods, namespace: claim.namespace, name: name)
    }
    return found?["metadata"]["uid"].string == uid ? found.map(PodView.init) : nil
  }
}
