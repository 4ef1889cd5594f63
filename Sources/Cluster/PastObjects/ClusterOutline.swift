import Archive
import KubeAPI
import Linux
import MVCC
import Primitives
import RequestHandlers
import SnapshotStorage
import StoreMember

/// What a `RestorePreview` needs to know of one state of a cluster.
public struct ClusterOutline: Sendable {
  private static let systemNamespace: String = PastState.namespacesPrefix + "kube-system"
  /// The objects whose contents are compared between two states.
  private static let compared: [String] = [
    "/registry/cronjobs/", "/registry/jobs/", systemNamespace, PastState.volumesPrefix, PastState.nodesPrefix,
    RemovedWorkers.key,
  ]
  /// These are too many to read, and come and go by themselves.
  private static let unread: Set<String> = [
    "pods", "replicasets", "endpoints", "endpointslices", "controllerrevisions",
  ]

  public internal(set) var revision: Int64 = 0
  /// Microseconds since 1970; nil if it is unknown.
  var time: Int64?
  /// The revision of each object, by its key. Events and Leases are left out.
  var revisions: [String: Int64] = [:]
  /// The UID of `kube-system`, which a cluster keeps for life.
  var identity: String?
  /// The last scheduled time of each CronJob that isn't suspended, and the Jobs that haven't finished, by their keys.
  var cronJobs: [String: Timestamp] = [:]
  var unfinishedJobs: Set<String> = []
  /// The keys of the objects that are being deleted, and of the Secrets that are tokens.
  var deletions: [String] = []
  var tokens: Set<String> = []
  /// The PersistentVolumes by their keys, and what `VolumeInventory` reads of the Nodes by their names.
  var volumes: [String: VolumeView] = [:]
  var nodes: [String: NodeView] = [:]
  /// The entries of the ConfigMap that revokes workers' certificates.
  var removedWorkers: [String: String] = [:]
  /// Why the first unreadable object can't be read.
  public internal(set) var unreadable: String?

  public private(set) var keyCount: Int = 0

  public var hasVolumes: Bool { !volumes.isEmpty }

  public var hasRemovedWorkers: Bool { !removedWorkers.isEmpty }

  public func hasVolume(named name: String) -> Bool { volumes[PastState.volumesPrefix + name] != nil }

  init() {}

  /// O(objects).
  public init(_ state: PastState, time: Int64?) throws {
    (revision, self.time, keyCount) = (state.view.revision.rawValue, time, state.view.keyCount)
    try KeyPrefix(PastState.root).forEach(in: state.view) { stored in
      guard let name = note(stored), !Self.unread.contains(name.resource) else { return }
      read(stored, with: state.values)
    }
  }

  /// The state of the store on this machine, whether that runs or not; nil if the machine has none.
  public static func present(in directory: String, isRunning: Bool, past: ClusterPast) async throws -> ClusterOutline? {
    let members: [String] = try Disk.list(directory + "/store").map { "\(directory)/store/\($0)" }
    if members.isEmpty { return nil }
    let values: StoredValueReader = try past.values()
    guard isRunning else {
      return try past.scratch.read(members: members) { store, time in
        try ClusterOutline(PastState(view: store.publish(), values: values), time: time)
      }
    }
    let live: LiveStore = try LiveStore(dataDirectory: directory)
    defer { live.close() }
    var outline: ClusterOutline = ClusterOutline()
    (outline.revision, outline.time) = (try await live.revision(), SnapshotSchedule.now * 1_000_000)
    for stored in try await live.list(PastState.root, keysOnly: true) { outline.note(stored) }
    for prefix in compared { for stored in try await live.list(prefix) { outline.read(stored, with: values) } }
    return outline
  }

  /// - Returns: nil for a key that isn't counted.
  @discardableResult
  private mutating func note(_ stored: StoredKey) -> ObjectKeyName? {
    guard let name = ObjectKeyName(stored.key), !name.isPassing else { return nil }
    revisions[stored.key] = stored.revision
    return name
  }

  private mutating func read(_ stored: StoredKey, with values: StoredValueReader) {
    do { try values.object(stored).map { take($0.object, at: $0.key) } } catch { unreadable = unreadable ?? "\(error)" }
  }

  mutating func take(_ object: Value, at key: String) {
    let view: AnyObjectView = AnyObjectView(object)
    if key == Self.systemNamespace { identity = view.uid }
    if key == RemovedWorkers.key {
      for entry in object["data"].members { removedWorkers[entry.key] = entry.value.string ?? "" }
    }
    if object.isKind("PersistentVolume") { volumes[key] = VolumeView(object) }
    if object.isKind("Node") { nodes[view.name] = NodeView(["metadata": ["annotations": view.annotations]]) }
    let isReleased: Bool =
      object.isKind("PersistentVolume") && object["status"]["phase"] == "Released"
      && object["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
    if view.isBeingDeleted || isReleased {
      deletions.append(key)
    } else if object.isKind("CronJob", in: "batch"), object["spec"]["suspend"] != true {
      cronJobs[key] = object["status"]["lastScheduleTime"].timestamp ?? Timestamp(secondsSinceEpoch: 0)
    } else if object.isKind("Job", in: "batch"), !UndeletePlan.hasFinished(object) {
      unfinishedJobs.insert(key)
    } else if object.isKind("Secret"), object["type"].string?.hasSuffix("token") == true {
      tokens.insert(key)
    }
  }
}
