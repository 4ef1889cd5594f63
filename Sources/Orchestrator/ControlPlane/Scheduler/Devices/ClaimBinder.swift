import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Synchronization

/// Keeps the `DeviceInventory` current, and writes allocations and reservations: the PreBind step of `DynamicResources`.
///
/// Its informers start with the first pod that may need devices. So other pods never wait for them, and an API server
/// that lacks or forbids these kinds is not asked.
///
/// The DeviceTaintRules are followed once the API server is known to have the kind. The scheduler learns of a raised
/// version up to ten seconds late, so it asks the server before it writes an allocation that was made without them.
final class ClaimBinder: Sendable {
  private enum Limits {
    /// How long after a pod's creation a missing claim isn't reported, because the controller is still creating it.
    static let claimGrace: Duration = .seconds(3)
    static let settleInterval: Duration = .seconds(5)
  }

  let inventory: Mutex<DeviceInventory> = Mutex(DeviceInventory())
  /// The kinds that were never listed, each with its last error.
  private let unlisted: Mutex<[ResourceType: String?]> = Mutex(
    Dictionary(uniqueKeysWithValues: DeviceInventory.types.map { ($0, nil) }))
  private let demand: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
    AsyncStream.makeStream()
  private let ruleDemand: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
    AsyncStream.makeStream()
  private let followsRules: Atomic<Bool> = Atomic(false)
  private let client: APIClient
  private let log: Logger

  init(client: APIClient, log: Logger) { (self.client, self.log) = (client, log) }

  // MARK: Following the cluster

  /// - Parameter changed: called after anything that may help a waiting pod.
  func run(changed: @escaping @Sendable () -> Void) async {
    for await _ in demand.stream {}
    await withDiscardingTaskGroup { group in
      for type in DeviceInventory.types { group.addTask { await self.follow(type, changed) } }
      group.addTask {
        for await _ in self.ruleDemand.stream {}
        await self.follow(.deviceTaintRules, changed)
      }
      while (try? await Task.pause(for: Limits.settleInterval)) != nil { await settleAbandonedWrites() }
    }
  }

  private func follow(_ type: ResourceType, _ changed: @escaping @Sendable () -> Void) async {
    let informer: Informer = Informer(type, client: client, log: log)
    informer.addHandler { [self] change in
      let isDeleted: Bool = if case .deleted = change { true } else { false }
      inventory.withLock { $0.update(type, change.object, isDeleted: isDeleted) }
      changed()
    }
    await informer.run {
      if type == .deviceTaintRules { inventory.withLock { $0.hasListedRules = true } }
      unlisted.withLock { $0[type] = nil }
      changed()
    } failed: { error in
      // A kube-apiserver may have the rules' feature gate off.
      let isAbsent: Bool = type == .deviceTaintRules && (error as? StatusError)?.code == 404
      unlisted.withLock { if isAbsent { $0[type] = nil } else { $0[type]? = DeviceInventory.problem(error) } }
    }
  }

  /// Starts the informer of the DeviceTaintRules, and holds all allocations back until it has an answer.
  private func awaitRules() {
    followsRules.store(true, ordering: .relaxed)
    unlisted.withLock { unlisted in
      guard unlisted[.deviceTaintRules] == nil, !inventory.withLock({ $0.hasListedRules }) else { return }
      unlisted.updateValue(nil, forKey: .deviceTaintRules)
    }
    ruleDemand.continuation.finish()
  }

  private func serverHasRules() async throws -> Bool {
    let resources: [Value] = try await client.get("/apis/resource.k8s.io/v1")["resources"].elements
    return resources.contains { $0["name"].string == ResourceType.deviceTaintRules.plural }
  }

  /// Starts the informers. False while the first lists or a new pod's claims are on their way.
  func isReady(for pod: PodView) -> Bool {
    demand.continuation.finish()
    if client.servedVersion.has(.draDeviceTaintRules), !followsRules.load(ordering: .relaxed) { awaitRules() }
    let problems: [String?] = unlisted.withLock { Array($0.values) }
    if problems.contains(nil) { return false }
    let age: Duration = pod.creationTime.map(Timestamp.now.since) ?? Limits.claimGrace
    return inventory.withLock { inventory in
      inventory.problem = problems.compactMap { $0 }.min()
      return age < .zero || age >= Limits.claimGrace
        || !pod.resourceClaims.contains(where: \.isPending)
          && pod.resourceClaimNames.allSatisfy {
            inventory.claims[ObjectKey(namespace: pod.namespace, name: $0)] != nil
          }
    }
  }

  /// Drops the plan of a pod that is bound, deleted, or about to be scheduled again.
  func forget(_ pod: PodView) { inventory.withLock { if !$0.plans.isEmpty { $0.assume(nil, for: pod) } } }

  // MARK: Allocating and reserving

  /// Carries out the pod's plan, if it has one. It can be called again after any error.
  ///
  /// - Returns: false if the node or a claim has changed so that the pod must be decided again.
  func bind(_ pod: PodView, on node: @autoclosure () -> Value?) async throws -> Bool {
    guard let plan: DevicePlan = inventory.withLock({ $0.plans[pod.uid] }) else { return true }
    guard let node: NodeView = node().map(NodeView.init) else { return false }
    for (index, planned) in (plan.toReserve + plan.toAllocate).enumerated() {
      guard var claim: ResourceClaimView = try await current(planned) else { return false }
      // Don't give up on a terminating claim that is reserved for the pod: an earlier attempt whose response was lost
      // may have bound the pod already.
      if claim.isBeingDeleted, !claim.isReserved(for: pod) { return false }
      if !claim.isAllocated {
        if !plan.knowsRules, try await serverHasRules() {
          awaitRules()
          return false
        }
        guard index >= plan.toReserve.count, try await allocate(&claim, planned.allocation, for: pod) else {
          return false
        }
      } else if !claim.isReserved(for: pod), claim.isAvailable(on: node) {
        claim = try await ResourceClaimView(reserve(claim, for: pod))
      }
      guard claim.isAvailable(on: node) else { return false }
    }
    if !plan.extendedStatus.isNull || pod.extendedResourceClaimName != nil {
      let written: Value = try await client.patchStatus(of: pod, ["extendedResourceClaimStatus": plan.extendedStatus])
      if plan.extendedStatus.isNull, PodView(written).extendedResourceClaimName != nil {
        // From 1.37 a status keeps this field unless it is sent empty.
        let empty: Value = ["resourceClaimName": "", "requestMappings": []]
        try await client.patchStatus(of: pod, ["extendedResourceClaimStatus": empty])
      }
    }
    return true
  }

  /// Reads a claim from the store, or creates the one for extended resources. Nil if it is not the planned one.
  private func current(_ planned: ResourceClaimView) async throws -> ResourceClaimView? {
    let found: ResourceClaimView? = try await client.find(
      .resourceClaims, namespace: planned.namespace, name: planned.name
    )
    .map(ResourceClaimView.init)
    guard planned.uid.isEmpty else { return found?.uid == planned.uid ? found : nil }
    if let found {
      guard found.controllerUID == planned.controllerUID else { return nil }
      if found.requests == planned.requests { return found }
      // The existing claim was created for another node, where DRA serves a different set of resources.
      if !found.isAllocated { try await client.delete(.resourceClaims, unchanged: found.object) }
      return nil
    }
    let object: Value = ["metadata": planned.object["metadata"], "spec": planned.object["spec"]]
    return try await ResourceClaimView(client.create(.resourceClaims, namespace: planned.namespace, object))
  }

  private func allocate(_ claim: inout ResourceClaimView, _ allocation: Value, for pod: PodView) async throws -> Bool {
    var object: Value = claim.object
    if !claim.finalizers.contains(ResourceClaimView.finalizer) {
      object = try await setFinalizers(claim.finalizers + [ResourceClaimView.finalizer], of: claim)
    }
    object["status"] = ["allocation": allocation, "reservedFor": [ResourceClaimView.reservation(for: pod)]]
    let write: DeviceInventory.OpenWrite = .init(claim: ResourceClaimView(object), isRelease: false)
    // If the pod was deleted meanwhile, its devices may be another pod's by now.
    guard inventory.withLock({ $0.plans[pod.uid] != nil && $0.open(write) }) else { return false }
    claim = try await ResourceClaimView(client.update(.resourceClaims, object, subresource: "status"))
    return true
  }

  /// Adds the reservation with a patch, which doesn't conflict with writes for other pods that share the claim. The
  /// response shows the claim's actual allocation.
  private func reserve(_ claim: ResourceClaimView, for pod: PodView) async throws -> Value {
    let entry: Value = ResourceClaimView.reservation(for: pod)
    do {
      return try await client.patch(
        .resourceClaims, namespace: claim.namespace, name: claim.name, .strategicMerge,
        ["metadata": ["uid": Value(claim.uid)], "status": ["reservedFor": [entry]]], subresource: "status")
    } catch let error as StatusError where error.code == 422 {
      // Retry with an update. Either the claim has changed, which the update reports as a conflict, or kube-apiserver
      // sorted the keys of a driver's parameters while patching and mistook that for a changed allocation.
      var object: Value = claim.object
      object["status"]["reservedFor"].append(entry)
      return try await client.update(.resourceClaims, object, subresource: "status")
    }
  }

  /// Uses a patch to avoid sending the spec, in which kube-apiserver compares a driver's parameters byte by byte.
  private func setFinalizers(_ finalizers: [String], of claim: ResourceClaimView) async throws -> Value {
    try await client.patch(
      .resourceClaims, namespace: claim.namespace, name: claim.name, .merge,
      ["metadata": ["resourceVersion": Value(claim.resourceVersion), "finalizers": Value(finalizers)]])
  }

  // MARK: Releasing

  /// Writes `DynamicResources.releases`, unless the store shows that the pod is bound after all.
  func release(_ claims: [ResourceClaimView], of pod: PodView) async throws {
    guard !claims.isEmpty, let current: Value = try await client.find(.pods, namespace: pod.namespace, name: pod.name),
      PodView(current).nodeName.isEmpty
    else { return }
    for claim in claims where inventory.withLock({ $0.open(.init(claim: claim, isRelease: true)) }) {
      try await client.update(.resourceClaims, claim.object, subresource: "status")
    }
  }

  /// A write that was lost leaves its claim unchanged, and would stay open for ever. So this moves the claim to a later
  /// version: it repeats a release, and takes the finalizer off a claim that never got its allocation.
  func settleAbandonedWrites() async {
    for write in inventory.withLock({ $0.abandonedWrites }) {
      do {
        if write.isRelease {
          try await client.update(.resourceClaims, write.claim.object, subresource: "status")
        } else {
          _ = try await setFinalizers(
            write.claim.finalizers.filter { $0 != ResourceClaimView.finalizer }, of: write.claim)
        }
      } catch {
        // The cache never sees a claim that was created and deleted between two lists, so ask the API server.
        let isGone: Bool? =
          try? await client.find(.resourceClaims, namespace: write.claim.namespace, name: write.claim.name) == .none
        if isGone == true { inventory.withLock { $0.close(write) } }
      }
    }
  }
}
