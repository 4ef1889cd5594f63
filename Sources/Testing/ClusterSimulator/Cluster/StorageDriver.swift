import KubeAPI
import KubeClient
import Linux
import PluginRPC
import SimulatedMachines

/// A CSI driver with its provisioner and attacher. It protects nothing: it attaches whatever it is asked to.
final class StorageDriver: @unchecked Sendable {
  static let name: String = "disks.example.com"
  private static let finalizer: String = "example.com/attacher"

  private unowned let cluster: Cluster
  /// Node names by volume handle.
  private(set) var attachments: [String: Set<String>] = [:]
  /// Until when an unstage fails halfway, with NOT_FOUND.
  var failsUntil: Duration = .zero
  /// Called when a volume was detached or unmounted.
  var onRelease: () -> Void = {}

  init(_ cluster: Cluster) { self.cluster = cluster }

  // MARK: The node service

  func call(_ method: String, _ request: Value, on node: SimulatedNode) async throws -> Value {
    try await world.sleep(for: world.duration(.milliseconds(10) ... .seconds(2)))
    let handle: String = request["volumeId"].string ?? ""
    switch method {
    case "NodeGetInfo": return ["nodeId": Value(node.machine.name)]
    // STAGE_UNSTAGE_VOLUME.
    case "NodeGetCapabilities": return ["entries": [["rpc": ["value": 1]]]]
    case "NodeStageVolume", "NodePublishVolume":
      guard attachments[handle]?.contains(node.machine.name) == true else { throw RPCError(.notFound, "not attached") }
      let path: String = request["targetPath"].string ?? request["stagingPath"].string ?? ""
      try Disk.makeDirectories(path)
      node.machine.mounts[Disk.realPath(path) ?? path] = handle
      node.openDevices.insert(handle)
    case "NodeUnpublishVolume", "NodeUnstageVolume":
      node.machine.mounts[request["path"].string.flatMap(Disk.realPath) ?? ""] = nil
      if method == "NodeUnstageVolume" {
        guard world.uptime >= failsUntil else { throw RPCError(.notFound, "the backend doesn't list the volume") }
        node.openDevices.remove(handle)
      }
      onRelease()
    default: throw RPCError(.unimplemented, method)
    }
    if cluster.network.lostOneIn > 0, world.dice.oneIn(10) { throw RPCError(.deadlineExceeded, "the answer was lost") }
    return [:]
  }

  // MARK: The controller service

  /// The sidecars read the true state, so every violation is Martlet's.
  func start() {
    let queue = WorkQueue<String>(firstRetry: .milliseconds(100), lastRetry: .seconds(5))
    let process: SimulatedProcess = cluster.startOutside("csi") { [self] client in
      await Reconciler(name: "csi", queue: queue, workers: 4, log: cluster.story.log) { [self] uid in
        try await world.sleep(for: world.duration(.milliseconds(10) ... .seconds(4)))
        guard let found = cluster.state.find(uid: uid) else { return }
        switch found.object["kind"] {
        case "PersistentVolumeClaim": try await provision(VolumeClaimView(found.object), client)
        case "PersistentVolume": try await reclaim(found, client)
        default: try await attachOrDetach(found, client)
        }
      }.run()
    }
    cluster.observers.append { [unowned cluster] write in
      guard write.kind.hasPrefix("PersistentVolume") || write.kind == "VolumeAttachment" else { return }
      let volume: String = write.object.spec["source"]["persistentVolumeName"].string ?? ""
      world.act(as: process) {
        queue.add(write.object.uid)
        if let attached = cluster.state.find("PersistentVolume", named: volume) { queue.add(attached.uid) }
      }
    }
  }

  private func provision(_ claim: VolumeClaimView, _ client: APIClient) async throws {
    let name: String = "pvc-\(claim.uid)"
    guard claim.annotations[VolumeClaimView.provisionerKey].string == Self.name, claim.volumeName.isEmpty,
      cluster.state.find("PersistentVolume", named: name) == nil
    else { return }
    var volume: Value = Manifest.volume(name, className: claim.className)
    volume["spec"]["claimRef"] = claim.reference
    volume["spec"]["persistentVolumeReclaimPolicy"] = "Delete"
    try await client.create(.volumes, volume)
  }

  private func reclaim(_ volume: AnyObjectView, _ client: APIClient) async throws {
    guard volume.spec.has("csi") else { return }
    guard volume.isBeingDeleted else {
      if volume.isDiscardable { try await client.delete(.volumes, unchanged: volume.object) }
      return
    }
    let isAttached: Bool = cluster.state.all("VolumeAttachment").contains {
      $0.spec["source"]["persistentVolumeName"].string == volume.name
    }
    if !isAttached { try await setFinalizer(false, of: volume, client) }
  }

  /// Like Kubernetes' external-attacher, the attacher keeps a PersistentVolume until its attachments are gone.
  private func setFinalizer(_ isWanted: Bool, of volume: AnyObjectView, _ client: APIClient) async throws {
    guard volume.finalizers.contains(Self.finalizer) != isWanted else { return }
    let names: [String] = volume.finalizers.filter { $0 != Self.finalizer } + (isWanted ? [Self.finalizer] : [])
    var updated: Value = volume.object
    updated["metadata"]["finalizers"] = .array(names.map { Value($0) })
    try await client.update(.volumes, updated)
  }

  private func attachOrDetach(_ attachment: AnyObjectView, _ client: APIClient) async throws {
    let handle: String = attachment.spec["source"]["persistentVolumeName"].string ?? ""
    let node: String = attachment.spec["nodeName"].string ?? ""
    var updated: Value = attachment.object
    if attachment.isBeingDeleted {
      attachments[handle]?.remove(node)
      onRelease()
      updated["metadata"]["finalizers"] = []
      try await client.update(.volumeAttachments, updated)
    } else if attachment.finalizers.isEmpty {
      guard let volume = cluster.state.find("PersistentVolume", named: handle), !volume.isBeingDeleted else { return }
      try await setFinalizer(true, of: volume, client)
      updated["metadata"]["finalizers"] = [Value(Self.finalizer)]
      try await client.update(.volumeAttachments, updated)
    } else if attachment.status["attached"] != true {
      attachments[handle, default: []].insert(node)
      updated["status"]["attached"] = true
      try await client.update(.volumeAttachments, updated, subresource: "status")
    }
  }
}

extension AnyObjectView {
  /// Whether a PersistentVolume's data may be removed.
  var isDiscardable: Bool { status["phase"] == "Released" && spec["persistentVolumeReclaimPolicy"] == "Delete" }
}
