import HTTP2
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import PluginRPC
import Primitives
import SwiftProtobuf

/// The CSI steps from waiting for the attachment to publishing in the pod's directory, and their reversal.
extension VolumeManager {
  /// kubelet's words, which clients match.
  public static let takenMessage: String =
    "volume uses the ReadWriteOncePod access mode and is already in use by another pod"
  private static let tokensKey: String = "csi.storage.k8s.io/serviceAccount.tokens"

  func policy(of mount: Mount) async throws -> Value { try await find(.csiDrivers, mount.record.driver)["spec"] }

  func republish(_ mount: Mount, _ request: MountRequest) async throws {
    guard let policy = try? await policy(of: mount), policy["requiresRepublish"] == true else { return }
    try await publish(mount, request, policy: policy)
  }

  func publish(_ mount: Mount, _ request: MountRequest, policy: Value) async throws {
    let record = mount.record
    let setUp = record.isBlock ? "MapVolume.MapPodDevice" : "MountVolume.SetUp"
    let stage = request.isInline ? setUp : record.isBlock ? "MapVolume.SetUpDevice" : "MountVolume.MountDevice"
    try await step(setUp, mount) { try request.checkLifecycle(policy) }
    let driver = try await step(stage, mount) { try self.driver(of: mount) }
    var call = Csi_PublishRequest()
    if !request.isInline, policy["attachRequired"] != false {
      call.publishContext = try await step("MountVolume.WaitForAttach", mount) { try await waitForAttachment(mount) }
    }
    let features = try await step(stage, mount) { try await driver.features() }
    (call.volumeID, call.targetPath, call.capability) = (record.handle, record.target, request.capability(features))

    await takeTurn(record.uniqueName)
    defer { endTurn(record.uniqueName) }
    if request.accessModes.contains("ReadWriteOncePod"), others(mount).contains(where: \.mayBePublished) {
      try await step(setUp, mount) { throw MountError(Self.takenMessage) }
    }
    if !request.isInline, features.contains(.staging) {
      call.stagingPath = record.staging
      try await step(stage, mount) { try await self.stage(mount, request, for: call, by: driver) }
    }
    try await step(setUp, mount) {
      call.readonly = (mount.request ?? request).isReadOnly
      call.secrets = try await secrets("nodePublishSecretRef", request)
      call.volumeContext = request.volumeContext(policy)
      let place: WritableKeyPath<Csi_PublishRequest, [String: String]> =
        policy["serviceAccountTokenInSecrets"] == true ? \.secrets : \.volumeContext
      call.volumeContext[Self.tokensKey] = nil
      call[keyPath: place][Self.tokensKey] = try await tokens(policy["tokenRequests"], mount, request)
      try await attempt(mount, \.mayBePublished, at: record.target) {
        try record.prepareTarget(node: nodeName, isInline: request.isInline)
        try await driver.call("NodePublishVolume", call)
      }
      guard MountTable.isMountPoint(record.target) || Disk.kind(record.target) != nil else {
        throw MountError("NodePublishVolume succeeded, but \(record.target) does not exist on the node")
      }
      guard let group = request.fsGroup, request.changesOwner(policy), !features.contains(.mountGroup) else { return }
      let owner: VolumeGroup = VolumeGroup(group: group, trustsRoot: request.trustsRootOwner)
      try await changeGroup(mount) { try owner.own(record.target) }
    }
  }

  /// Returns the publish context from the driver's controller, which holds data such as a device's name.
  private func waitForAttachment(_ mount: Mount) async throws -> [String: String] {
    try await update(mount) { $0.isInUse = true }
    let name = mount.record.attachmentName(node: nodeName)
    var backoff = Backoff(first: .milliseconds(100), last: .seconds(2))
    var nextEvent = MonotonicTime.now + Limits.quietAttachment
    var nextLimitCheck: MonotonicTime = nextEvent
    while !mount.isLeaving, !Task.isCancelled {
      let attached = try await reportVolumesInUse()["status"]["volumesAttached"].elements
      if attached.contains(where: { $0["name"].string == mount.record.uniqueName }) {
        let attachment = try await find(.volumeAttachments, name)
        if attachment["status"]["attached"] == true, attachment["metadata"]["deletionTimestamp"].isNull {
          return attachment["status"]["attachmentMetadata"].texts
        }
      }
      // A driver's CSIDriver object may come after the pod. The next attempt then starts over with its settings.
      if try await policy(of: mount)["attachRequired"] == false {
        try await update(mount) { $0.isInUse = false }
        isNodeStale = true
        break
      }
      if nextLimitCheck <= .now {
        nextLimitCheck = .now + Limits.check
        await checkAttachmentLimit(mount, attachment: name)
      }
      if nextEvent <= .now {
        nextEvent = .now + Limits.call
        warn(mount, "FailedMount", MountError("volume \"\(mount.record.name)\" waits for VolumeAttachment \(name)"))
      }
      await pause(mount, for: backoff.next())
    }
    throw CancellationError()
  }

  private func stage(_ mount: Mount, _ request: MountRequest, for next: Csi_PublishRequest, by driver: CSIDriver)
    async throws
  {
    if staged.contains(next.stagingPath) { return try await update(mount) { $0.mayBeStaged = true } }
    var call = Csi_StageRequest()
    (call.volumeID, call.stagingPath, call.capability) = (next.volumeID, next.stagingPath, next.capability)
    (call.publishContext, call.volumeContext) = (next.publishContext, request.volumeContext(.null))
    call.secrets = try await secrets("nodeStageSecretRef", request)
    try await attempt(mount, \.mayBeStaged, at: call.stagingPath) {
      try mount.record.makeStaging()
      try await driver.call("NodeStageVolume", call)
    }
    staged.insert(call.stagingPath)
  }

  /// Records a call before it is made. If the driver rejects the call, the record is reverted, because the driver might
  /// also reject every attempt to undo the call.
  private func attempt(
    _ mount: Mount, _ flag: WritableKeyPath<MountRecord, Bool>, at path: String, _ call: () async throws -> Void
  ) async throws {
    if mount.isLeaving { throw CancellationError() }
    let before = mount.record[keyPath: flag]
    try await update(mount) { $0[keyPath: flag] = true }
    do { try await call() } catch let error as RPCError where error.isFinal && MountRecord.mounts(at: path).isEmpty {
      try await update(mount) { $0[keyPath: flag] = before }
      throw error
    }
  }

  func unpublish(_ mount: Mount) async throws {
    let record = mount.record
    if !record.hasDriver { await detachMounts(at: [record.target]) }
    await takeTurn(record.uniqueName)
    defer { endTurn(record.uniqueName) }
    try await step("UnmountVolume.TearDown", mount) {
      if record.hasDriver, record.mayBePublished || MountTable.isMountPoint(record.target) {
        try await undo("NodeUnpublishVolume", mount, at: record.target)
      }
      try record.removeTarget()
    }
    try? await update(mount) { $0.mayBePublished = false }
    mount.changed()
    if record.hasDriver, !others(mount).contains(where: { $0.mayBeStaged && $0.staging == record.staging }) {
      staged.remove(record.staging)
      try await step("UnmountVolume.UnmountDevice", mount) {
        if record.mayBeStaged || MountTable.isMountPoint(record.staging) {
          try record.checkUnused(aliases: MountTable.aliases(of: record.staging), beside: mounts.values.map(\.record))
          try await undo("NodeUnstageVolume", mount, at: record.staging)
        }
        try record.removeStaging()
      }
    }
    mount.record.mayBeStaged = false
  }

  /// Unpublishes or unstages. A driver that can't find the volume has released nothing, so NOT_FOUND is a failure while
  /// a detach would follow. Once detached, the volume may really be gone: then the mount table decides.
  private func undo(_ method: String, _ mount: Mount, at path: String) async throws {
    let record = mount.record
    do {
      try await driver(of: mount).call(method, Csi_PathRequest.with { ($0.volumeID, $0.path) = (record.handle, path) })
    } catch let error as RPCError where error.code == .notFound {
      let attached = try await client.get(.nodes, name: nodeName)["status"]["volumesAttached"].elements
      if attached.contains(where: { $0["name"].string == record.uniqueName }) { throw error }
    }
  }

  /// The other mounts of the same volume.
  func others(_ mount: Mount) -> [MountRecord] {
    mounts.values.filter { $0 !== mount && $0.record.uniqueName == mount.record.uniqueName }.map(\.record)
  }

  func secrets(_ field: String, _ request: MountRequest) async throws -> [String: String] {
    guard let name = request.source[field]["name"].string else { return [:] }
    let namespace = request.isInline ? request.namespace : request.source[field]["namespace"].string ?? ""
    do {
      let secret = try await client.get(.secrets, namespace: namespace, name: name)
      return try secret["data"].texts.mapValues { encoded in
        guard let text = Base64.decode(encoded).flatMap({ String(validating: $0, as: UTF8.self) }) else {
          throw MountError("a value in the Secret is not UTF-8 text")
        }
        return text
      }
    } catch {
      throw MountError("fetching \(field) \(namespace)/\(name) failed", cause: error)
    }
  }

  /// The pod's tokens that the driver asks for, as JSON by audience.
  ///
  /// A republish repeats them for four fifths of their life: drivers log in again whenever a token changes.
  private func tokens(_ requests: Value, _ mount: Mount, _ request: MountRequest) async throws -> String? {
    let now: ClockReading = .now()
    if let known = mount.tokens, known.requests == requests, known.renewal.since(now) > .zero,
      !now.wasSet(since: known.renewal)
    {
      return known.json
    }
    var tokens: Value = [:]
    var lifetime: Duration = Limits.tokenLifetime
    for wanted in requests.elements {
      let audience = wanted["audience"].string ?? ""
      var spec: Value = ["audiences": audience.isEmpty ? [] : [Value(audience)]]
      spec["expirationSeconds"] = wanted["expirationSeconds"]
      spec["boundObjectRef"] = [
        "apiVersion": "v1", "kind": "Pod", "name": request.pod["metadata"]["name"], "uid": Value(request.podUID),
      ]
      let body: Value = ["apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec]
      let answer = try await client.create(
        .serviceAccounts, namespace: request.namespace, body, name: request.account, subresource: "token")
      tokens[audience] = answer["status"]
      let left: Duration = answer["status"]["expirationTimestamp"].timestamp?.since(.wallClock()) ?? .zero
      lifetime = min(lifetime, left, .seconds(answer["spec"]["expirationSeconds"].integer ?? 0))
    }
    mount.tokens = tokens.isEmpty ? nil : (requests, tokens.jsonString, now.adding(lifetime * 4 / 5))
    return mount.tokens?.json
  }
}
