import Glibc
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging
import Synchronization

/// Mounts the `csi` and `nfs` volumes and the local devices of a node's pods.
///
/// Each mount of each pod has a task that takes it through these steps, and back in reverse order:
///
/// ```
/// listed in volumesInUse ─▶ attached (by the control plane) ─▶ staged (once a node) ─▶ published ─▶ ready
/// ```
///
/// The control plane detaches no volume that a healthy node lists. So the attachment is checked after the volume is
/// listed, and the volume stays listed until the mount table shows that the driver has unmounted it. Each step is saved
/// in a ``MountRecord`` before it is taken, so the agent can undo it after a crash or a power cut.
///
/// Callers never wait for a driver or a server: they state what they want, and are called back. Operations on one
/// volume take turns; those on different volumes run in parallel.
public actor VolumeManager {
  enum Limits {
    /// The timeout of one call to a driver, or of one `mount`. The value is kubelet's.
    static let call: Duration = .seconds(120)
    static let longestBackoff: Duration = .seconds(30)
    /// How long a pod waits for an attachment before an event says so.
    static let quietAttachment: Duration = .seconds(15)
    /// The interval between checks of a mounted volume and its claim's size.
    static let check: Duration = .seconds(10)
    /// The interval between usage measurements, between republish calls, and between repairs of the Node.
    static let refresh: Duration = .seconds(60)
    /// A driver's tokens are renewed as if they lived no longer than this, which means daily.
    static let tokenLifetime: Duration = .seconds(30 * 3_600)
    /// How long an unmount waits for the server.
    static let flush: Duration = .seconds(10)
    /// The maximum bytes of a command's output, such as that of `mount`, that an event quotes.
    static let outputBytes: Int = 1_024
  }

  /// The Node's annotation that has the control plane attach its volumes.
  public static let managedKey: String = "volumes.kubernetes.io/controller-managed-attach-detach"

  final class Mount {
    var record: MountRecord
    /// Nil for a mount recovered from an earlier agent's record, until the pod's worker requests the volume.
    var request: MountRequest?
    /// The pod that events refer to; null while unknown.
    var pod: Value = .null
    /// Whether teardown has been requested. Once set, it is never reset.
    var isLeaving: Bool = false
    /// Whether the target was a mount point when it became ready. A driver may also just fill a directory.
    var wasMounted: Bool = false
    /// Whether this only stands for a `local` directory or raw device, which pods use without a mount of the manager.
    var isStandIn: Bool = false
    var isMeasuring: Bool = false
    var exceedsAttachmentLimit: Bool = false
    /// Whether the driver has said that it can't expand the volume while it is in use. The next mount tries again.
    var refusesOnlineExpansion: Bool = false
    /// The file system's size as this node knows it; nil before the first check.
    var sizeBytes: Int64?
    /// The tokens that the driver got last, for the CSIDriver's `tokenRequests`.
    var tokens: (requests: Value, json: String, renewal: ClockReading)?
    var changed: @Sendable () -> Void = {}
    var task: Task<Void, Never>?
    /// The task's current wait, if it may be cancelled. Never a call to a driver, because a cancelled call could still
    /// take effect after the call that undoes it.
    var wait: Task<Void, any Error>?

    init(_ record: MountRecord) { self.record = record }
  }

  let nodeName: String
  let root: String
  private let records: String
  let resolve: @Sendable (String) -> String
  let client: APIClient
  let events: EventRecorder
  let logger: Logger
  /// By target path.
  var mounts: [String: Mount] = [:]
  /// In the order of registration. During its upgrade a driver may be here twice.
  var drivers: [CSIDriver] = []
  var withdrawn: Set<String> = []
  /// By driver: the task that keeps its volume limit current.
  var limitTasks: [String: Task<Void, Never>] = [:]
  /// The staging paths that this agent has set up.
  var staged: Set<String> = []
  /// The held locks by key, each with its queue of waiting tasks. Each mount has at most one waiting task.
  private var turns: [String: [CheckedContinuation<Void, Never>]] = [:]
  /// Whether the Node or the CSINode may be out of date.
  var isNodeStale: Bool = true
  private let usages: Mutex<[String: VolumeUsage]> = Mutex([:])

  /// - Parameters:
  ///   - root: the kubelet directory.
  ///   - records: a directory of the agent's own.
  ///   - resolve: maps the socket path that a driver reports to the real path on this node.
  public init(
    nodeName: String, root: String, records: String, resolve: @escaping @Sendable (String) -> String,
    client: APIClient, events: EventRecorder, logger: Logger
  ) {
    self.nodeName = nodeName
    self.root = root
    self.records = records
    self.resolve = resolve
    self.client = client
    self.events = events
    self.logger = logger
  }

  /// Loads the mount records of the previous agent. Call it before any other method.
  ///
  /// - Returns: the uids of the pods that have mounts.
  public func recover() throws -> Set<String> {
    for file in try MountRecord.files(in: records) {
      do {
        let mount = Mount(try MountRecord(file: file))
        mount.wasMounted = MountTable.isMountPoint(mount.record.target)
        if mount.record.isReady, !mount.wasMounted { markLost(mount) }
        mounts[mount.record.target] = mount
      } catch {
        logger.error(
          "cannot read the mount record {path}: {error}", metadata: ["path": "\(file)", "error": "\(error)"])
      }
    }
    return pods
  }

  /// The uids of the pods that have mounts, while no agent runs.
  public static func pods(records: String) -> Set<String> {
    Set(readableRecords(in: records).map(\.podUID))
  }

  private static func readableRecords(in directory: String) -> [MountRecord] {
    ((try? MountRecord.files(in: directory)) ?? []).compactMap { try? MountRecord(file: $0) }
  }

  /// Unmounts without the drivers, as a reboot does. The records stay for the next agent.
  public static func detachAll(records: String) async {
    let found: [MountRecord] = readableRecords(in: records)
    await detachMounts(at: found.map(\.target) + Set(found.filter(\.mayBeStaged).map(\.staging)))
  }

  /// Lets mounts in the kubelet directory propagate between the node and drivers' containers.
  public func shareRoot() throws { try MountTable.makeShared(root) }

  // MARK: For pods

  /// Returns the path of the volume if it is ready. Otherwise `changed` is called when it is.
  public func setUp(_ request: MountRequest, changed: @escaping @Sendable () -> Void) throws -> String? {
    let record = MountRecord(request, root: root)
    let mount = mounts[record.target] ?? Mount(record)
    guard mount.record.uniqueName == record.uniqueName else {
      throw MountError("an inline volume and a PersistentVolume of the pod are both named \(record.name)")
    }
    // A pod may list one claim as two volumes, of which only one is writable. The writable request wins.
    if mount.request?.isReadOnly != false { mount.request = request }
    (mount.pod, mount.changed) = (request.pod, changed)
    mounts[record.target] = mount
    start(mount)
    return mount.record.isReady && !mount.isLeaving ? record.target : nil
  }

  /// Starts unmounting a pod's volumes. Returns whether none is published any more; otherwise `changed` is called as
  /// they are unmounted.
  ///
  /// The pod must have no running containers.
  public func tearDown(pod: Value, changed: @escaping @Sendable () -> Void) -> Bool {
    let own = mounts.values.filter { $0.record.podUID == pod["metadata"]["uid"].string }
    for mount in own where !mount.isLeaving {
      (mount.isLeaving, mount.pod) = (true, pod)
      mount.wait?.cancel()
      start(mount)
    }
    for mount in own { mount.changed = changed }
    return !own.contains { $0.record.mayBePublished }
  }

  /// The uids of the pods for which something is set up.
  public var pods: Set<String> { Set(mounts.values.map(\.record.podUID)) }

  /// Whether a container that starts now gets the pod's volumes, not the empty directories under them.
  public func isIntact(pod uid: String) -> Bool {
    let own = mounts.values.filter { $0.record.podUID == uid && $0.request != nil }
    for mount in own where isLost(mount) { markLost(mount) }
    return own.allSatisfy(\.record.isReady)
  }

  /// The last measurement of the volume at a path.
  public nonisolated func usage(at target: String) -> VolumeUsage? { usages.withLock { $0[target] } }

  // MARK: A mount's task

  private func start(_ mount: Mount) {
    guard mount.task == nil else { return }
    mount.task = Task {
      await keep(mount)
      await remove(mount)
    }
  }

  private func keep(_ mount: Mount) async {
    var backoff = Backoff(first: .milliseconds(500), last: Limits.longestBackoff)
    var refreshed: MonotonicTime?
    while !mount.isLeaving, !Task.isCancelled, let request = mount.request {
      var delay = Limits.check
      var hasFailed: Bool = false
      do {
        if isLost(mount) { markLost(mount) }
        let isDue = refreshed.map { .now - $0 >= Limits.refresh } ?? true
        if !mount.record.isReady {
          try await makeReady(mount, request)
        } else if mount.record.isLocal {
          await expand(mount, request, checksVolume: isDue)
        } else if mount.record.hasDriver {
          // After a restart the driver may not have registered yet. Don't warn, because the pod doesn't need it now.
          guard (try? driver(of: mount)) != nil else { throw CancellationError() }
          await expand(mount, request, checksVolume: isDue)
          do { if isDue { try await republish(mount, request) } } catch {
            // The pod still uses the volume, and may fill it.
            measure(mount)
            throw error
          }
        }
        if isDue {
          refreshed = .now
          measure(mount)
        }
        backoff.reset()
      } catch {
        // The driver may have refused the tokens.
        mount.tokens = nil
        if !mount.isLeaving { warn(mount, mount.record.isBlock ? "FailedMapVolume" : "FailedMount", error) }
        (delay, hasFailed) = (backoff.next(), !mount.record.isReady)
      }
      if !mount.isLeaving { await pause(mount, for: delay) }
      if hasFailed, !mount.isLeaving { await rereadVolume(of: mount) }
    }
  }

  /// An operator corrects the PersistentVolume, such as its `mountOptions`, while its pod waits.
  private func rereadVolume(of mount: Mount) async {
    guard let request = mount.request, !request.isInline, let volume = try? await find(.volumes, request.name),
      volume["metadata"]["uid"] == request.persistentVolume["metadata"]["uid"]
    else { return }
    mount.request?.persistentVolume = volume
  }

  private func makeReady(_ mount: Mount, _ request: MountRequest) async throws {
    let target = mount.record.target
    try shareRoot()
    if !mount.record.hasDriver {
      try await step("MountVolume.SetUp", mount) {
        try await update(mount) { $0.mayBePublished = true }
        if mount.isLeaving { throw CancellationError() }
        try Disk.makeDirectories(target, mode: 0o750)
        if mount.record.isLocal {
          // Never cancel this step: a half-formatted device is no longer blank, so it wouldn't be formatted again.
          let local: DeviceMount = DeviceMount(request: request, target: target)
          let device: String = local.device
          await takeTurn(device)
          defer { endTurn(device) }
          try await local.mount { try await formatsUnrecognizedDevices(request) }
          guard let group = request.fsGroup, !request.isReadOnly else { return }
          let owner: VolumeGroup = VolumeGroup(group: group, trustsRoot: request.trustsRootOwner)
          let isInUse: Bool = others(mount).contains { MountTable.isMountPoint($0.target) }
          guard let warning = try await changeGroup(mount, { try owner.own(target, isInUse: isInUse) }) else { return }
          return record(.warning, VolumeGroup.inUseReason, warning, about: mount)
        }
        mount.wait = Task { try await NFSMount.mount(request, target: target) }
        try await mount.wait?.value
      }
      if mount.record.isLocal { await expand(mount, request, checksVolume: true) }
    } else {
      try await publish(mount, request, policy: policy(of: mount))
      await expand(mount, request, checksVolume: true)
    }
    mount.wasMounted = MountTable.isMountPoint(target)
    try await update(mount) { $0.isReady = true }
    mount.changed()
  }

  private func formatsUnrecognizedDevices(_ request: MountRequest) async throws -> Bool {
    guard let name = request.spec["storageClassName"].string, !name.isEmpty else { return false }
    return try await find(.storageClasses, name)["metadata"]["annotations"][DeviceMount.formatKey] == "true"
  }

  private func remove(_ mount: Mount) async {
    var backoff = Backoff(first: .milliseconds(500), last: Limits.longestBackoff)
    let target = mount.record.target
    while !Task.isCancelled {
      do {
        // A full disk must not block the teardown. If this write fails, the next agent merely repeats the calls.
        try? await update(mount) { $0.isReady = false }
        try await unpublish(mount)
        let file = "\(records)/\(mount.record.fileName)"
        if unlink(file) == 0 { try? await Disk.onThread { try Disk.syncName(of: file) } }
        if mount.record.isInUse {
          mount.record.isInUse = false
          if (try? await reportVolumesInUse()) == nil { isNodeStale = true }
        }
        mounts[target] = nil
        usages.withLock { $0[target] = nil }
        return mount.changed()
      } catch {
        warn(mount, "FailedUnMount", error)
        await pause(mount, for: backoff.next())
      }
    }
  }

  private func isLost(_ mount: Mount) -> Bool {
    mount.record.isReady && mount.wasMounted && !MountTable.isMountPoint(mount.record.target)
  }

  private func markLost(_ mount: Mount) {
    mount.record.isReady = false
    staged.remove(mount.record.staging)
    mount.wait?.cancel()
  }

  /// Measures a volume's usage. The call may never return, so it runs outside the mount's task, and one at a time.
  func measure(_ mount: Mount) {
    guard !mount.isMeasuring, !mount.isStandIn else { return }
    mount.isMeasuring = true
    Task { [record = mount.record] in
      let usage =
        record.hasDriver
        ? try? await driver(of: mount).usage(handle: record.handle, path: record.target)
        : try? await Disk.onThread { VolumeUsage(ofFileSystem: record.target) }
      if !mount.isLeaving { usages.withLock { $0[record.target] = usage } }
      mount.isMeasuring = false
    }
  }

  // MARK: Helpers of the steps

  func update(_ mount: Mount, _ change: (inout MountRecord) -> Void) async throws {
    change(&mount.record)
    try await Disk.onThread { [records, record = mount.record] in
      let (file, bytes) = ("\(records)/\(record.fileName)", record.json.json)
      if (try? Disk.read(file)) == bytes { return }
      try Disk.makeDirectories(records, mode: 0o700, isDurable: true)
      try Disk.write(bytes, to: file)
    }
  }

  func changeGroup<Outcome: Sendable>(_ mount: Mount, _ work: @escaping @Sendable () throws -> Outcome) async throws
    -> Outcome
  {
    let pod: Value = ["apiVersion": "v1", "kind": "Pod", "metadata": mount.pod["metadata"]]
    return try await VolumeGroup.warningIfSlow(
      volume: mount.record.name,
      warn: { [events] in events.record(pod, .warning, reason: VolumeGroup.slowReason, message: $0) }, work)
  }

  func pause(_ mount: Mount, for time: Duration) async {
    mount.wait = Task { try await Task.pause(for: time) }
    try? await mount.wait?.value
  }

  func takeTurn(_ key: String) async {
    guard turns[key] != nil else {
      turns[key] = []
      return
    }
    await withCheckedContinuation { turns[key]?.append($0) }
  }

  func endTurn(_ key: String) {
    if turns[key]?.isEmpty == false { turns[key]?.removeFirst().resume() } else { turns[key] = nil }
  }

  /// Puts kubelet's name for a step in front of its error.
  func step<Result>(_ name: String, _ mount: Mount, _ work: () async throws -> Result) async throws -> Result {
    do { return try await work() } catch let error where !(error is CancellationError) {
      throw MountError("\(name) failed for volume \"\(mount.record.name)\" : \(error)")
    }
  }

  func warn(_ mount: Mount, _ reason: String, _ error: any Error) {
    if error is CancellationError || Task.isCancelled { return }
    let message = "\(error)" + (mount.record.hasDriver ? " (driver \(mount.record.driver))" : "")
    logger.warning(
      "pod {uid}: {error}",
      metadata: ["msg": "volume operation failed", "uid": "\(mount.record.podUID)", "error": "\(message)"])
    record(.warning, reason, message, about: mount)
  }

  func record(_ kind: EventRecorder.Kind, _ reason: String, _ message: String, about mount: Mount) {
    guard mount.pod["metadata"]["name"].string ?? "" != "" else { return }
    let pod: Value = ["apiVersion": "v1", "kind": "Pod", "metadata": mount.pod["metadata"]]
    events.record(pod, kind, reason: reason, message: message)
  }

  /// Null if there is no such object.
  func find(_ type: ResourceType, _ name: String) async throws -> Value {
    try await client.find(type, name: name) ?? .null
  }
}

#if compiler(<6.3)
  // Swift 6.3 proves that a mount never leaves the actor. Swift 6.2 treats the closures passed to `step` as isolated to
  // another actor.
  extension VolumeManager.Mount: @unchecked Sendable {}
#endif
