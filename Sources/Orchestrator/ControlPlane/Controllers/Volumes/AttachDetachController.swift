import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Primitives
import Synchronization

/// Carries out `AttachmentPlan`s. One volume is worked on by one worker at a time, and none waits for a driver.
final class AttachDetachController: Sendable {
  /// Per-node state of a volume that the caches don't hold.
  private struct Memory {
    /// A VolumeAttachment was requested, and the cache hasn't shown it yet. It may exist even if the request failed.
    var requested: Set<String> = []
    var idleSince: [String: MonotonicTime] = [:]
    /// The attachments whose delete request was sent but not answered: their UIDs, by name.
    var deleting: [String: String] = [:]
    /// The pods that needed the volume at the last pass.
    var users: [(key: ObjectKey, uid: String, volume: String)] = []

    var isEmpty: Bool { requested.isEmpty && idleSince.isEmpty && deleting.isEmpty && users.isEmpty }
  }

  /// An index of PersistentVolumes by `CSIVolumeID`, of nodes by the `CSIVolumeID`s attached to them, and of
  /// VolumeAttachments by PersistentVolume name.
  private static let byVolume: String = "volume"
  /// How often a pod that has lost its claim is looked at. Its changes no longer lead to the volume.
  private static let claimlessInterval: Duration = .seconds(5)
  private let context: ControllerContext
  private let events: EventRecorder
  private let queue: WorkQueue<CSIVolumeID> = WorkQueue(firstRetry: .milliseconds(20), lastRetry: .seconds(10))
  /// The names of attachments whose PersistentVolume may be gone.
  private let orphans: WorkQueue<String> = WorkQueue()
  private let memories: Mutex<[CSIVolumeID: Memory]> = Mutex([:])

  init(_ context: ControllerContext) {
    self.context = context
    events = EventRecorder(client: context.client, component: "attachdetach-controller", log: context.log)
    let (volumes, attachments) = (context.informer(.volumes), context.informer(.volumeAttachments))
    volumes.addIndex(Self.byVolume) { CSIVolumeID(VolumeView($0)).map { [$0.description] } ?? [] }
    attachments.addIndex(Self.byVolume) { [$0["spec"]["source"]["persistentVolumeName"].string ?? ""] }
    context.informer(.nodes).addIndex(Self.byVolume) { NodeView($0).volumesAttached }
    volumes.addHandler { [self] change in
      add(volume: change.object)
      guard case .deleted = change else { return }
      for attachment in attachments.unordered(index: Self.byVolume, VolumeView(change.object).name) {
        orphans.add(AnyObjectView(attachment).name)
      }
    }
    attachments.addHandler { [self] change in
      add(volumeNamed: change.object["spec"]["source"]["persistentVolumeName"].string)
      orphans.add(AnyObjectView(change.object).name)
    }
    context.informer(.volumeClaims).addHandler { [self] in add(volumeNamed: VolumeClaimView($0.object).volumeName) }
    context.informer(.csiDrivers).addHandler { [self] _ in
      for volume in volumes.unordered() { add(volume: volume) }
    }
    context.informer(.nodes).addHandler { [self] in nodeChanged($0) }
    context.informer(.pods).addHandler { [self] change in
      let pod = PodView(change.object)
      if pod.object["spec"]["volumes"].isNull { return }
      if case .updated(let old, _) = change,
        AttachmentPlan.needsVolumes(PodView(old)) == AttachmentPlan.needsVolumes(pod)
      {
        return
      }
      addVolumes(of: pod)
    }
  }

  func run() async {
    async let collecting: Void = Reconciler(name: "volumeattachment", queue: orphans, workers: 1, log: context.log) {
      [self] in try await deleteIfOrphaned($0)
    }.run()
    await Reconciler(name: "attachdetach", queue: queue, workers: 4, log: context.log) { [self] in
      try await reconcile($0)
    }.run()
    await collecting
  }

  // MARK: Following the cluster

  private func add(volume: Value) {
    if let id = CSIVolumeID(VolumeView(volume)) { queue.add(id) }
  }

  private func add(volumeNamed name: String?) {
    if let name, let volume = context.informer(.volumes).get(name: name) { add(volume: volume) }
  }

  private func addVolumes(of pod: PodView) {
    for (_, name, _) in pod.claims {
      let claim = context.informer(.volumeClaims).get(namespace: pod.namespace, name: name)
      add(volumeNamed: claim.map { VolumeClaimView($0).volumeName })
    }
  }

  private func nodeChanged(_ change: Informer.Change) {
    let node = NodeView(change.object)
    var names = Set(node.volumesAttached + node.volumesInUse)
    var isNew = true
    if case .updated(let object, _) = change {
      let old = NodeView(object)
      isNew = old.isAttachManaged != node.isAttachManaged
      if !names.isEmpty, !isNew, old.isReady == node.isReady, old.taints == node.taints { names = [] }
      names.formUnion(Set(old.volumesAttached).symmetricDifference(node.volumesAttached))
      names.formUnion(Set(old.volumesInUse).symmetricDifference(node.volumesInUse))
    }
    for id in names.compactMap(CSIVolumeID.init(uniqueName:)) { queue.add(id) }
    guard isNew else { return }
    for pod in context.informer(.pods).unordered(index: ControllerContext.byNode, node.name) {
      addVolumes(of: PodView(pod))
    }
  }

  /// The nodes that need or hold a volume, as the caches have them.
  private func placements(
    of id: CSIVolumeID, _ volumes: [VolumeView], including more: Set<String>
  ) -> [String: AttachmentPlan.Placement] {
    let (nodes, attachments) = (context.informer(.nodes), context.informer(.volumeAttachments))
    var places: [String: AttachmentPlan.Placement] = [:]
    var names = more.union(nodes.unordered(index: Self.byVolume, id.description).map { NodeView($0).name })
    for volume in volumes {
      let known = attachments.unordered(index: Self.byVolume, volume.name)
      names.formUnion(known.compactMap { $0["spec"]["nodeName"].string })
      for pod in needsAttaching(id) ? users(of: volume) : [] {
        places[pod.nodeName, default: .init()].users.append((pod, volume.name))
      }
    }
    for name in names.union(places.keys) {
      places[name, default: .init()].node = nodes.get(name: name).map(NodeView.init)
      places[name]?.attachment = attachments.get(name: AttachmentPlan.name(of: id, on: name)).map(AnyObjectView.init)
    }
    return places
  }

  private func users(of volume: VolumeView) -> [PodView] {
    guard let claim = context.informer(.volumeClaims).get(volume.claimKey).map(VolumeClaimView.init),
      claim.isBound, claim.volumeName == volume.name, claim.isNamed(by: volume.claim)
    else { return [] }
    return context.informer(.pods).list(index: ControllerContext.byClaim, claim.key).map(PodView.init).filter { pod in
      AttachmentPlan.needsVolumes(pod)
        && pod.claims.contains { $0.claim == claim.name && (!$0.isOwn || pod.objection(toOwn: claim) == nil) }
    }
  }

  private func needsAttaching(_ id: CSIVolumeID) -> Bool {
    context.informer(.csiDrivers).get(name: id.driver)?["spec"]["attachRequired"].bool ?? true
  }

  /// A pod keeps its attachment if its claim is lost, or removed by force. Otherwise the volume would count as idle, and
  /// a short outage of the node would detach it under that pod.
  private func keepUsers(
    of id: CSIVolumeID, in places: inout [String: AttachmentPlan.Placement], _ memory: inout Memory
  ) {
    let found: Set<String> = Set(places.values.flatMap { $0.users.map(\.pod.uid) })
    for (key, uid, volume) in memory.users where !found.contains(uid) && needsAttaching(id) {
      guard let pod = context.informer(.pods).get(key).map(PodView.init), pod.uid == uid,
        AttachmentPlan.needsVolumes(pod), places[pod.nodeName]?.attachment?.isBeingDeleted == false
      else { continue }
      places[pod.nodeName]?.users.append((pod, volume))
      queue.add(id, after: Self.claimlessInterval)
    }
    memory.users = places.values.flatMap { $0.users.map { (ObjectKey($0.pod.object), $0.pod.uid, $0.volume) } }
  }

  // MARK: Acting

  func reconcile(_ id: CSIVolumeID) async throws {
    var memory = memories.withLock { $0[id] } ?? Memory()
    defer { memories.withLock { $0[id] = memory.isEmpty ? nil : memory } }
    // Finish pending deletions even if a pod needs the volume again. The original request may still arrive, and would
    // detach the volume while that pod uses it.
    try await finishDeletions(&memory)
    let volumes = context.informer(.volumes).list(index: Self.byVolume, id.description).map(VolumeView.init)
    var places = placements(of: id, volumes, including: memory.requested.union(memory.idleSince.keys))
    for node in memory.requested {
      let current = try await fetch(.volumeAttachments, AttachmentPlan.name(of: id, on: node))
      if current == nil || current?.uid == places[node]?.attachment?.uid { memory.requested.remove(node) }
      places[node]?.attachment = current
    }
    keepUsers(of: id, in: &places, &memory)
    for (node, place) in places {
      let isIdle = place.users.isEmpty && (place.attachment != nil || place.node?.hasAttached(id) == true)
      memory.idleSince[node] = isIdle ? memory.idleSince[node] ?? .now : nil
      if let since = memory.idleSince[node] { places[node]?.idleTime = .now - since }
    }
    let isShared = volumes.allSatisfy { $0.object["spec"]["accessModes"].strings.contains { $0.hasSuffix("Many") } }
    let plan = AttachmentPlan(
      id, placements: places, isShared: isShared, forcesOnTimeout: context.monitoring.forcesDetachOnTimeout, now: .now)
    if let delay = plan.checkAgainAfter { queue.add(id, after: delay) }
    for (pod, message) in plan.warnings {
      events.record(pod.object, .warning, reason: "FailedAttachVolume", message: message)
    }
    var failure: (any Error)?
    for (node, place) in places {
      do {
        switch plan.steps[node] {
        case .attach(let volume):
          memory.requested.insert(node)
          try await attach(id, volume: volume, to: node)
        case .report: try await report(id, on: node, place)
        case .detach(let isForced): try await detach(id, from: node, place, isForced: isForced, &memory)
        case nil: break
        }
      } catch {
        failure = error
      }
    }
    if let failure { throw failure }
  }

  private func attach(_ id: CSIVolumeID, volume: String, to node: String) async throws {
    let attachment: Value = [
      "apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment",
      "metadata": ["name": Value(AttachmentPlan.name(of: id, on: node))],
      "spec": [
        "attacher": Value(id.driver), "nodeName": Value(node), "source": ["persistentVolumeName": Value(volume)],
      ],
    ]
    try await context.client.create(.volumeAttachments, attachment)
  }

  private func report(_ id: CSIVolumeID, on name: String, _ place: AttachmentPlan.Placement) async throws {
    // Read from the API server: the cache may not show yet that this controller has deleted the attachment.
    guard let attachment = try await fetch(.volumeAttachments, AttachmentPlan.name(of: id, on: name)),
      AttachmentPlan.isAttached(attachment),
      let node = try await fetch(.nodes, name).map({ NodeView($0.object) }), !node.hasAttached(id)
    else { return }
    try await setAttached(true, id, on: node)
    for (pod, volume) in place.users {
      events.record(
        pod.object, .normal, reason: "SuccessfulAttachVolume",
        message: "AttachVolume.Attach succeeded for volume \"\(volume)\" ")
    }
  }

  private func detach(
    _ id: CSIVolumeID, from name: String, _ place: AttachmentPlan.Placement, isForced: Bool, _ memory: inout Memory
  ) async throws {
    // The node may be back, or have mounted the volume, without the cache showing it.
    var current = place
    current.node = try await fetch(.nodes, name).map { NodeView($0.object) }
    let confirmed = AttachmentPlan(
      id, placements: [name: current], isShared: false, forcesOnTimeout: context.monitoring.forcesDetachOnTimeout,
      now: .now)
    guard confirmed.steps[name] == .detach(isForced: isForced) else { return queue.add(id, after: .seconds(1)) }
    if let node = current.node, node.hasAttached(id) { try await setAttached(false, id, on: node) }
    if isForced {
      context.log.warning(
        "detaching a volume that its node has not unmounted", metadata: ["volume": "\(id)", "node": "\(name)"])
    }
    guard let attachment = place.attachment else { return }
    memory.deleting[attachment.name] = attachment.uid
    try await finishDeletions(&memory)
  }

  private func finishDeletions(_ memory: inout Memory) async throws {
    for (name, uid) in memory.deleting {
      do {
        try await context.client.delete(.volumeAttachments, name: name, uid: uid)
      } catch let error as StatusError where error.isObjectOutdated {}
      memory.deleting[name] = nil
    }
  }

  /// Deletes a VolumeAttachment whose PersistentVolume is gone. The attacher protects a PersistentVolume with a
  /// finalizer, but only once it starts to attach. An attachment that lost its volume before then is in no plan, and
  /// would block the same disk under another PersistentVolume name.
  private func deleteIfOrphaned(_ name: String) async throws {
    // This controller only creates attachments whose names start with `csi-`.
    guard name.hasPrefix("csi-"), let attachment = context.informer(.volumeAttachments).get(name: name),
      AnyObjectView(attachment).finalizers.isEmpty, attachment["status"]["attached"] != true,
      let volume = attachment["spec"]["source"]["persistentVolumeName"].string,
      context.informer(.volumes).get(name: volume) == nil
    else { return }
    // The controller's role may list volumes, but not get one.
    let current: Value = try await context.client.list(.volumes, fieldSelector: FieldSelector.text(name: volume))
    guard current["items"].elements.isEmpty else { return Recheck.request() }
    try await context.client.delete(.volumeAttachments, unchanged: attachment)
  }

  /// Fails with a conflict if the node has changed: its kubelet may have begun to use the volume.
  private func setAttached(_ isAttached: Bool, _ id: CSIVolumeID, on node: NodeView) async throws {
    var entries = node.object["status"]["volumesAttached"].elements.filter { $0["name"].string != id.description }
    if isAttached { entries.append(["name": Value(id.description), "devicePath": ""]) }
    try await context.client.patch(
      .nodes, name: node.name, .merge,
      ["metadata": ["resourceVersion": Value(node.resourceVersion)], "status": ["volumesAttached": .array(entries)]],
      subresource: "status")
  }

  /// An object as the API server has it now.
  private func fetch(_ type: ResourceType, _ name: String) async throws -> AnyObjectView? {
    try await context.findCurrent(type, name: name).map(AnyObjectView.init)
  }
}
