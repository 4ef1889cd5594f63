import HostEnvironment
import KubeAPI
import KubeClient
import LocalVolumeRules
import Primitives

/// Binds claims and volumes to each other, and keeps both while they are used.
///
/// It makes no volumes: it says on a claim who should (`volume.kubernetes.io/storage-provisioner`), as Kubernetes does,
/// so that provisioners made for Kubernetes work. Nodes make those of the class `local` (`LocalVolumes`).
struct VolumeController: Sendable {
  private let context: ControllerContext
  private let claims: Reconciler<ObjectKey>
  private let volumes: Reconciler<ObjectKey>
  private let usage: ClaimUsageController

  /// How often it is said again what a claim waits for: events are gone after an hour, and nobody may ever answer.
  private static let reminder = Duration.seconds(900)
  /// How long a local volume stays after its release, even if deleted. Its node removes the directory only after a
  /// deletion of its own has succeeded, and needs time to send or repeat that.
  private static let reclaimTime: Duration = .seconds(3)
  /// Provisioners that are built on older libraries read only this.
  private static let betaProvisionerKey: String = "volume.beta.kubernetes.io/storage-provisioner"
  /// How long a pod is unscheduled before its claims say that they wait for it.
  private static let schedulingTime: Duration = .seconds(15)
  /// An index of claims by the volume that they name.
  private static let byVolume: String = "volume"

  init(_ context: ControllerContext, archiveRetention: String? = nil) {
    self.context = context
    usage = ClaimUsageController(context)
    let claims = WorkQueue<ObjectKey>()
    let volumes = WorkQueue<ObjectKey>()
    self.claims = Reconciler(name: "persistentvolumeclaim", queue: claims, workers: 2, log: context.log) {
      try await Self.reconcile(claim: $0, context)
    }
    self.volumes = Reconciler(name: "persistentvolume", queue: volumes, workers: 2, log: context.log) {
      try await Self.reconcile(volume: $0, context, queue: volumes, archiveRetention: archiveRetention)
    }
    @Sendable func addWaiting(of className: String) {
      for claim in context.informer(.volumeClaims).list(index: ControllerContext.byClass, className) {
        claims.add(ObjectKey(claim))
      }
    }
    context.informer(.volumeClaims).addIndex(Self.byVolume) { [VolumeClaimView($0).volumeName] }
    context.informer(.volumeClaims).addHandler { change in
      let claim = VolumeClaimView(change.object)
      claims.add(ObjectKey(claim.object))
      // Also those that were made for it, and that it never got.
      for volume in context.informer(.volumes).unordered(index: ControllerContext.byClaim, claim.key) {
        volumes.add(ObjectKey(volume))
      }
      if case .updated(let old, _) = change, claim.size > VolumeClaimView(old).size {
        let volume: VolumeView? = context.informer(.volumes).get(name: claim.volumeName).map(VolumeView.init)
        Self.tell(ClaimPlan.notice(ofExpanding: claim, on: volume), claim, context)
      }
    }
    context.informer(.volumes).addHandler { change in
      let volume = VolumeView(change.object)
      volumes.add(ObjectKey(volume.object))
      if case .updated(let old, _) = change, VolumeView(old).claim != volume.claim {
        claims.add(VolumeView(old).claimKey)
      }
      for claim in context.informer(.volumeClaims).unordered(index: Self.byVolume, volume.name) {
        claims.add(ObjectKey(claim))
      }
      guard volume.claim.isNull else { return claims.add(volume.claimKey) }
      addWaiting(of: volume.className)
    }
    context.informer(.storageClasses).addHandler { change in
      let storageClass = StorageClassView(change.object)
      addWaiting(of: storageClass.name)
      if storageClass.isDefault { addWaiting(of: "") }
    }
    context.informer(.pods).addHandler { change in
      let pod = PodView(change.object)
      var isGone = pod.waitsOnlyForFinalizers
      if case .deleted = change { isGone = true }
      guard isGone || pod.nodeName.isEmpty else { return }
      for (_, claim, _) in pod.claims {
        claims.add(ObjectKey(namespace: pod.namespace, name: claim), after: isGone ? .zero : Self.schedulingTime)
      }
    }
  }

  func run() async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await claims.run() }
      group.addTask { await volumes.run() }
      group.addTask { await usage.run() }
      group.addTask { await remind() }
    }
  }

  // MARK: Claims

  private static func reconcile(claim key: ObjectKey, _ context: ControllerContext) async throws {
    guard let claim = context.informer(.volumeClaims).get(key).map(VolumeClaimView.init) else { return }
    if try await context.restore(protection: VolumeClaimView.protection, of: claim, .volumeClaims) { return }
    if claim.isBeingDeleted {
      try await release(claim, context)
      // A deleted claim takes no new volume, but its pods may go on using the one that it has.
      guard claim.wasBound, isHeld(claim, by: users(of: claim, context)) else { return }
    }
    let plan = plan(for: claim, context)
    switch plan {
    case .bind(let name):
      if let volume = context.informer(.volumes).get(name: name) { try await bind(claim, VolumeView(volume), context) }
    case .provision(let provisioner):
      guard claim.annotations[VolumeClaimView.provisionerKey].string != provisioner else { return }
      var marked = claim.object
      marked["metadata"]["annotations"][VolumeClaimView.provisionerKey] = Value(provisioner)
      marked["metadata"]["annotations"][betaProvisionerKey] = Value(provisioner)
      try await context.client.update(.volumeClaims, marked)
      tell(plan.notice, claim, context)
    case .wait(let notice):
      if claim.object["status"]["phase"] != "Pending", !claim.wasBound {
        return try await write("Pending", nil, of: claim, context)
      }
      let classes = context.informer(.storageClasses).list().map(StorageClassView.init)
      guard let name = ClaimPlan.lateDefault(for: claim, among: classes) else { return tell(notice, claim, context) }
      var updated = claim.object
      updated["spec"]["storageClassName"] = Value(name)
      try await context.client.update(.volumeClaims, updated)
    case .lost(let notice):
      guard claim.object["status"]["phase"] != "Lost" else { return }
      // The cache of volumes may be behind that of claims.
      if !claim.volumeName.isEmpty,
        let volume = try await context.findCurrent(.volumes, name: claim.volumeName).map(VolumeView.init)
      {
        guard case .lost = ClaimPlan.decide(claim, volumes: [volume], storageClass: nil, node: nil) else { return }
      }
      try await write("Lost", nil, of: claim, context)
      tell(notice, claim, context)
    }
  }

  private static func plan(for claim: VolumeClaimView, _ context: ControllerContext) -> ClaimPlan {
    let storageClass: StorageClassView? = context.informer(.storageClasses).get(name: claim.className).map(
      StorageClassView.init)
    // The scheduler chooses for a claim that waits for its pod.
    let mayChoose: Bool = claim.volumeName.isEmpty && storageClass?.waitsForConsumer != true
    // In this order, a volume that is reserved meanwhile is in one of the lists.
    let free: [Value] =
      mayChoose ? context.informer(.volumes).unordered(index: ControllerContext.byFreeClass, claim.className) : []
    let reserved: [Value] = context.informer(.volumes).list(index: ControllerContext.byClaim, claim.key)
    let volumes =
      claim.volumeName.isEmpty
      ? reserved.filter { VolumeView($0).className == claim.className } + reserved + free
      : [context.informer(.volumes).get(name: claim.volumeName)].compactMap { $0 }
    return ClaimPlan.decide(
      claim, volumes: volumes.map(VolumeView.init),
      storageClass: storageClass,
      node: claim.selectedNode.flatMap { context.informer(.nodes).get(name: $0) }.map(NodeView.init),
      pods: claim.volumeName.isEmpty ? users(of: claim, context).map(PodView.init) : [])
  }

  private static func users(of claim: VolumeClaimView, _ context: ControllerContext) -> [Value] {
    context.informer(.pods).list(index: ControllerContext.byClaim, claim.key)
  }

  private static func isHeld(_ claim: VolumeClaimView, by pods: [Value]) -> Bool {
    pods.contains { ClaimPlan.isHeld(claim, by: PodView($0)) }
  }

  private func remind() async {
    while (try? await Task.pause(for: Self.reminder)) != nil {
      for claim in context.informer(.volumeClaims).list().map(VolumeClaimView.init)
      where !claim.isBound && !claim.isBeingDeleted {
        Self.tell(Self.plan(for: claim, context).notice, claim, context)
      }
    }
  }

  private static func tell(
    _ notice: ClaimPlan.Notice?, _ subject: some ObjectView, _ context: ControllerContext
  ) {
    guard let notice else { return }
    context.events.record(subject.object, notice)
  }

  /// Makes both name each other: first the volume, which only one claim can have.
  private static func bind(
    _ claim: VolumeClaimView, _ volume: VolumeView, _ context: ControllerContext
  ) async throws {
    if volume.claim["uid"].string != claim.uid {
      var updated = volume.object
      if updated["spec"]["claimRef"].isNull {
        updated["metadata"]["annotations"][VolumePlan.boundByControllerKey] = "yes"
      }
      updated["spec"]["claimRef"] = claim.reference
      try await context.client.update(.volumes, updated)
    }
    var updated = claim.object
    if claim.volumeName.isEmpty { updated["metadata"]["annotations"][VolumePlan.boundByControllerKey] = "yes" }
    updated["metadata"]["annotations"][VolumeClaimView.bindCompletedKey] = "yes"
    updated["spec"]["volumeName"] = Value(volume.name)
    if updated != claim.object { updated = try await context.client.update(.volumeClaims, updated) }
    try await write("Bound", volume, of: VolumeClaimView(updated), context)
  }

  private static func write(
    _ phase: String, _ volume: VolumeView?, of claim: VolumeClaimView, _ context: ControllerContext
  ) async throws {
    var updated = claim.object
    updated["status"] = ClaimPlan.status(of: claim, phase: phase, volume: volume)
    guard updated != claim.object else { return }
    try await context.client.update(.volumeClaims, updated, subresource: "status")
  }

  /// Lets a deleted claim go once no pod uses it.
  private static func release(_ claim: VolumeClaimView, _ context: ControllerContext) async throws {
    guard claim.finalizers.contains(VolumeClaimView.protection) else { return }
    if isHeld(claim, by: users(of: claim, context)) { return }
    // The cache may lag, and what a volume holds can't be had again.
    if isHeld(claim, by: try await context.client.list(.pods, namespace: claim.namespace)["items"].elements) {
      return Recheck.request()
    }
    try await context.remove(finalizer: VolumeClaimView.protection, from: claim, .volumeClaims)
  }

  // MARK: Volumes

  private static func reconcile(
    volume key: ObjectKey, _ context: ControllerContext, queue: WorkQueue<ObjectKey>, archiveRetention: String?
  ) async throws {
    guard let volume = context.informer(.volumes).get(key).map(VolumeView.init) else { return }
    if try await context.restore(protection: VolumeView.protection, of: volume, .volumes) { return }
    let claim = try await holder(of: volume, context)
    let phase = VolumePhase.decide(volume, claim: claim)
    if let claim, claim.volumeName.isEmpty, claim.isNamed(by: volume.claim), !volume.isBeingDeleted,
      let why: String = ClaimPlan.mismatch(volume, for: claim)
    {
      let message: String = "Cannot bind PersistentVolume \"\(volume.name)\" to \"\(claim.key)\": \(why)"
      tell(.warning("VolumeMismatch", message), volume, context)
      tell(.warning("VolumeMismatch", message), claim, context)
    }
    if let freed: VolumeView = VolumePlan.unbound(volume, from: claim) {
      try await context.client.update(.volumes, freed.object)
    } else if phase == .released, volume.object["status"]["phase"] != "Released", volume.isLocalDirectory,
      volume.annotations[TrashRetention.archiveKey].string != archiveRetention
    {
      // Workers don't know the archive's flags, and act as soon as the phase changes.
      var updated: Value = volume.object
      updated["metadata"]["annotations"][TrashRetention.archiveKey] = Value(archiveRetention)
      try await context.client.update(.volumes, updated)
    } else if volume.object["status"]["phase"].string != phase.rawValue {
      var updated = volume.object
      updated["status"]["phase"] = Value(phase.rawValue)
      updated["status"]["lastPhaseTransitionTime"] = Value(Timestamp.now)
      let failure: ClaimPlan.Notice? = phase == .failed ? VolumePlan.reclaimFailure(of: volume) : nil
      updated["status"]["message"] = failure.map { Value($0.message) } ?? .null
      try await context.client.update(.volumes, updated, subresource: "status")
      tell(failure, volume, context)
    } else if volume.isBeingDeleted, phase != .bound, volume.finalizers.contains(VolumeView.protection) {
      if phase == .released, volume.isLocalDirectory,
        let since = volume.object["status"]["lastPhaseTransitionTime"].timestamp,
        case let age = Timestamp.now.since(since), age >= .zero, age < reclaimTime
      {
        return queue.add(key, after: reclaimTime - age)
      }
      try await context.remove(finalizer: VolumeView.protection, from: volume, .volumes)
    }
  }

  /// The claim of the name that a volume knows. Only the API server itself can say that there is none, or that
  /// it doesn't use a deleted volume.
  private static func holder(
    of volume: VolumeView, _ context: ControllerContext
  ) async throws -> VolumeClaimView? {
    if volume.claim.isNull { return nil }
    let (namespace, name) = (volume.claim["namespace"].string ?? "", volume.claim["name"].string ?? "")
    if let known = context.informer(.volumeClaims).get(namespace: namespace, name: name).map(VolumeClaimView.init),
      known.isNamed(by: volume.claim), !volume.isBeingDeleted || !known.volumeName.isEmpty
    {
      return known
    }
    return try await context.findCurrent(.volumeClaims, namespace: namespace, name: name).map(VolumeClaimView.init)
  }
}

extension ControllerContext {
  /// Adds a protection finalizer that a live object lacks. Admission adds it only at creation, and an update that
  /// replaces the whole object drops it.
  ///
  /// - Returns: whether the object was changed; an event of its informer follows.
  func restore(protection: String, of object: some ObjectView, _ type: ResourceType) async throws -> Bool {
    if object.isBeingDeleted || object.finalizers.contains(protection) { return false }
    var protected: Value = object.object
    protected["metadata"]["finalizers"].append(Value(protection))
    try await client.update(type, protected)
    return true
  }
}
