import KubeAPI
import KubeClient

/// Keeps the claims' condition `Unused`; see ``ClaimUsage``.
///
/// Operators delete claims by this condition, so only a list from the API server can show that no pod uses one. A key
/// without a name stands for that list, which serves all claims of its namespace.
struct ClaimUsageController: Sendable {
  private let context: ControllerContext
  private let queue: WorkQueue<ObjectKey> = WorkQueue()
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    self.context = context
    let queue: WorkQueue<ObjectKey> = queue
    let version: ServedVersion = context.client.servedVersion
    reconciler = Reconciler(name: "pvcprotection", queue: queue, workers: 2, log: context.log) { key in
      guard version.has(.persistentVolumeClaimUnusedSinceTime) else { return }
      if key.name.isEmpty { return try await Self.markUnused(in: key.namespace, context) }
      guard let claim = context.informer(.volumeClaims).get(key).map(VolumeClaimView.init) else { return }
      let isUsed: Bool = Self.seemsUsed(claim, context)
      guard let updated: Value = ClaimUsage.update(claim, isUsed: isUsed, now: .now) else { return }
      guard isUsed else { return queue.add(ObjectKey(namespace: key.namespace, name: "")) }
      try await Self.write(updated, context)
    }
    context.informer(.volumeClaims).addHandler { change in
      if version.has(.persistentVolumeClaimUnusedSinceTime) { queue.add(ObjectKey(change.object)) }
    }
    context.informer(.pods).addHandler { change in
      guard version.has(.persistentVolumeClaimUnusedSinceTime) else { return }
      let pods: [PodView] = change.versions.map(PodView.init)
      if pods.count == 2, pods[0].uid == pods[1].uid, ClaimUsage.isUser(pods[0]) == ClaimUsage.isUser(pods[1]) {
        return
      }
      for pod in pods {
        for (_, claim, _) in pod.claims { queue.add(ObjectKey(namespace: pod.namespace, name: claim)) }
      }
    }
  }

  func run() async {
    await withDiscardingTaskGroup { group in
      group.addTask { await context.requeueAfterRaise(.volumeClaims, in: queue) }
      await reconciler.run()
    }
  }

  private static func seemsUsed(_ claim: VolumeClaimView, _ context: ControllerContext) -> Bool {
    let pods: [Value] = context.informer(.pods).unordered(index: ControllerContext.byClaim, claim.key)
    return ClaimUsage.isUsed(claim, by: pods.map(PodView.init))
  }

  private static func markUnused(in namespace: String, _ context: ControllerContext) async throws {
    let claims: [VolumeClaimView] = context.informer(.volumeClaims)
      .list(index: ControllerContext.byNamespace, namespace).map(VolumeClaimView.init)
      .filter { ClaimUsage.update($0, isUsed: false, now: .now) != nil && !seemsUsed($0, context) }
    if claims.isEmpty { return }
    var users: [String: [PodView]] = [:]
    for pod in try await context.client.list(.pods, namespace: namespace)["items"].elements.map(PodView.init) {
      for (_, claim, _) in pod.claims { users[claim, default: []].append(pod) }
    }
    var refusal: StatusError?
    for claim in claims {
      if ClaimUsage.isUsed(claim, by: users[claim.name] ?? []) {
        Recheck.request()
      } else if !seemsUsed(claim, context), let updated: Value = ClaimUsage.update(claim, isUsed: false, now: .now) {
        // A policy that refuses one claim's status must not hold up the others.
        do { try await write(updated, context) } catch let error as StatusError where error.code <= 500 {
          refusal = error
        }
      }
    }
    if let refusal { throw refusal }
  }

  private static func write(_ claim: Value, _ context: ControllerContext) async throws {
    do {
      try await context.client.update(.volumeClaims, claim, subresource: "status")
    } catch let error as StatusError where error.isObjectOutdated {
      // The claim has changed or is gone, and its event brings the next pass.
    }
  }
}
