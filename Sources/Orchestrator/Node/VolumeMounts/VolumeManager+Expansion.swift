import HTTP2
import KubeAPI
import KubeClient
import PluginRPC

/// Grows a file system after the driver's resizer, or the owner of a local device, has grown the volume under it.
extension VolumeManager {
  /// Reports a larger capacity of a `local` directory or raw device in its claim.
  ///
  /// - Parameters:
  ///   - isNew: whether the pod is only now getting the volume.
  ///   - checksVolume: whether to read the PersistentVolume even if its claim asks for nothing.
  public func confirmSize(of persistentVolume: Value, pod: Value, volume: Value, isNew: Bool, checksVolume: Bool) async
  {
    guard let request = MountRequest(pod: pod, volume: volume, persistentVolume: persistentVolume, isDevice: true)
    else { return }
    let mount: Mount = Mount(MountRecord(request, root: root))
    (mount.isStandIn, mount.pod, mount.record.isReady) = (true, pod, !isNew)
    await expand(mount, request, checksVolume: checksVolume)
  }

  /// A failure is an event: the pod can use the volume at its old size.
  ///
  /// - Parameter checksVolume: whether to spend a request on a PersistentVolume whose claim asks for nothing.
  func expand(_ mount: Mount, _ request: MountRequest, checksVolume: Bool) async {
    // A read-only volume can't grow, which is reported once, at its mount.
    if request.isReadOnly, mount.record.isReady { return }
    guard !mount.refusesOnlineExpansion, let name = request.spec["claimRef"]["name"].string,
      let claim = try? await client.get(.volumeClaims, namespace: request.namespace, name: name),
      let reported = Self.bytes(claim["status"]["capacity"])
    else { return }
    // Every node grows a shared volume, also after the first has reported the new size.
    let isForEachNode =
      request.accessModes.contains("ReadWriteMany")
      && !claim["metadata"]["annotations"].has("volume.kubernetes.io/node-expand-not-required")
    let size = isForEachNode ? mount.sizeBytes ?? reported : reported
    mount.sizeBytes = size
    guard Self.mayExpand(claim, from: size, checksVolume: checksVolume),
      let capacity: Value = try? await client.get(.volumes, name: request.name)["spec"]["capacity"],
      let wanted: Int64 = Self.bytes(capacity), wanted > size
    else { return }
    let isOnline: Bool = mount.record.isReady
    do {
      try await step(isOnline ? "NodeExpandVolume.NodeExpandVolume" : "MountVolume.NodeExpandVolume", mount) {
        try await grow(mount, request, claim, to: capacity, bytes: wanted)
      }
    } catch {
      warn(mount, isOnline ? "VolumeResizeFailed" : "FileSystemResizeFailed", error)
      if request.isReadOnly { events.record(claim, .warning, reason: "FileSystemResizeFailed", message: "\(error)") }
    }
  }

  /// Whether it is the node's turn, provided that the PersistentVolume is larger than `size`.
  static func mayExpand(_ claim: Value, from size: Int64, checksVolume: Bool) -> Bool {
    if let state: String = claim["status"]["allocatedResourceStatuses"]["storage"].string {
      return state == "NodeResizePending" || state == "NodeResizeInProgress"
    }
    // Without a resizer that keeps the claim's status, the volume's owner may raise the capacity alone.
    return bytes(claim["spec"]["resources"]["requests"]) ?? 0 > size
      || checksVolume && !claim["status"].has("allocatedResources")
  }

  /// The condition keeps its time while the attempts fail, so that a retry changes nothing in the claim.
  static func failureCondition(_ error: any Error, of claim: Value, now: Timestamp) -> Value {
    let known: Value? = claim["status"]["conditions"].elements.first { $0["type"] == "NodeResizeError" }
    return [
      "type": "NodeResizeError", "status": "True", "message": Value("\(error)"),
      "lastTransitionTime": known?.find("lastTransitionTime") ?? Value(now),
    ]
  }

  private static func bytes(_ resources: Value) -> Int64? { resources["storage"].quantity?.value }

  /// Nil for a driver that needs no expansion on the node.
  private func resizer(_ mount: Mount, _ request: MountRequest, _ claim: Value, bytes: Int64) async throws -> (
    @Sendable () async throws -> Void
  )? {
    let record: MountRecord = mount.record
    if mount.isStandIn { return { @Sendable in } }
    if record.isLocal { return { try await DeviceMount(request: request, target: record.target).grow() } }
    let driver: CSIDriver = try driver(of: mount)
    let features = try await driver.features()
    guard features.contains(.expansion) else {
      guard claim["status"]["allocatedResourceStatuses"].has("storage") else { return nil }
      // The driver's resizer waits for this node, so the claim must say why nothing happens.
      return { @Sendable in throw RPCError(.unimplemented, "the driver's node service can't expand volumes") }
    }
    var call = Csi_ExpandRequest()
    (call.volumeID, call.path, call.capability) = (record.handle, record.target, request.capability(features))
    (call.range.requiredBytes, call.stagingPath) = (bytes, record.mayBeStaged ? record.staging : "")
    call.secrets = try await secrets("nodeExpandSecretRef", request)
    return { [call] in try await driver.call("NodeExpandVolume", call) }
  }

  private func grow(_ mount: Mount, _ request: MountRequest, _ claim: Value, to capacity: Value, bytes wanted: Int64)
    async throws
  {
    guard let resize = try await resizer(mount, request, claim, bytes: wanted) else { return }
    if request.isReadOnly { throw MountError("requested read-only file system") }
    let record: MountRecord = mount.record
    await takeTurn(record.uniqueName)
    defer { endTurn(record.uniqueName) }
    var claim = claim
    if claim["status"]["allocatedResourceStatuses"]["storage"] == "NodeResizePending" {
      guard let marked = try await write(state: "NodeResizeInProgress", [:], to: claim) else { return }
      claim = marked
    }
    let conditions = claim["status"]["conditions"].elements.filter { $0["type"] != "NodeResizeError" }
    do { try await resize() } catch let error as RPCError where error.isFinal {
      let failure: Value = Self.failureCondition(error, of: claim, now: .wallClock())
      // The driver's resizer handles a changed request only after the node has marked the old size as infeasible.
      // The volume's capacity is no sign of such a change, because the driver may have rounded it up.
      let isSuperseded =
        claim["status"]["allocatedResourceStatuses"].has("storage")
        && Self.bytes(claim["spec"]["resources"]["requests"]) != Self.bytes(claim["status"]["allocatedResources"])
          ?? wanted
      mount.refusesOnlineExpansion = error.code == .failedPrecondition && !isSuperseded
      let isInfeasible = isSuperseded || [.invalidArgument, .outOfRange, .notFound].contains(error.code)
      let state: Value = isInfeasible ? "NodeResizeInfeasible" : claim["status"]["allocatedResourceStatuses"]["storage"]
      _ = try await write(state: state, ["conditions": .array(conditions + [failure])], to: claim)
      throw error
    }
    let ended: [Value] = ["Resizing", "FileSystemResizePending", "ControllerResizeError"]
    let status: Value = ["capacity": capacity, "conditions": .array(conditions.filter { !ended.contains($0["type"]) })]
    guard try await write(state: .null, status, to: claim) != nil else { return }
    mount.sizeBytes = wanted
    measure(mount)
    let message = "MountVolume.NodeExpandVolume succeeded for volume \"\(record.name)\" \(nodeName)"
    self.record(.normal, "FileSystemResizeSuccessful", message, about: mount)
    events.record(claim, .normal, reason: "FileSystemResizeSuccessful", message: message)
  }

  /// Returns nil if the claim has changed meanwhile: the next check starts over.
  private func write(state: Value, _ status: Value, to claim: Value) async throws -> Value? {
    var status = status
    status.set("allocatedResourceStatuses", to: state.isNull ? .null : ["storage": state])
    let key = ObjectKey(claim)
    let patch: Value = ["metadata": ["resourceVersion": claim["metadata"]["resourceVersion"]], "status": status]
    do {
      return try await client.patch(
        .volumeClaims, namespace: key.namespace, name: key.name, .merge, patch, subresource: "status")
    } catch let error as StatusError where error.code == 409 {
      return nil
    }
  }
}
