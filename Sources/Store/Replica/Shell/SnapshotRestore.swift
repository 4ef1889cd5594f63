import EtcdStorage
import EtcdWire
import MVCC
import Persistence
import Primitives
import Raft

/// What a snapshot file holds, for tools.
public struct SnapshotFacts: Sendable, Equatable {
  public var revision: Revision
  public var compactRevision: Revision
  public var keys: Int
  public var leases: Int
  public var stateHash: UInt64

  init(_ view: StoreView) {
    revision = view.revision
    compactRevision = view.compactRevision
    keys = view.keyCount
    leases = view.leaseCount
    stateHash = view.stateHash
  }
}

/// Reading a snapshot outside of a member, and founding a cluster from one.
public enum SnapshotRestore {
  /// What a cluster begins with takes the log's first place, as if an entry had made it. A member that joins later has
  /// nothing and asks for the log from there on: it must get the state instead.
  static let firstIndex = LogIndex(1)

  /// Reads a member's own snapshot file whole, and says which one it is. Blocks.
  ///
  /// - Throws: `PersistenceError` or `SnapshotError`, saying what is wrong with it.
  public static func inspect(
    _ path: String, fileSystem: any FileSystem
  ) throws -> (file: SnapshotFile, facts: SnapshotFacts) {
    let reader = try SnapshotReader(path: path, clusterID: nil, fileSystem: fileSystem)
    return (reader.file, SnapshotFacts(try SnapshotContent.load(reader, within: .keysOnly).store.publish()))
  }

  /// Whether a file is a member's own snapshot, with checksums inside.
  public static func isOwnFile(_ path: String, fileSystem: any FileSystem) throws -> Bool {
    try SnapshotReader.recognizes(path, on: fileSystem)
  }

  /// Reads what a member wrote for a client, or for itself. Blocks.
  ///
  /// - Throws: `PersistenceError`, `SnapshotError`, `BoltError` or `EtcdBackendError`, saying what is wrong with it.
  public static func load(_ path: String, within memory: StoreMemory?, fileSystem: any FileSystem) throws -> Store {
    if try isOwnFile(path, fileSystem: fileSystem) {
      let reader = try SnapshotReader(path: path, clusterID: nil, fileSystem: fileSystem)
      return try SnapshotContent.load(reader, within: memory).store
    }
    let (backend, size): (EtcdBackend, UInt64) = try backend(at: path, on: fileSystem)
    return try backend.load(into: StoreRestorer(memory: memory, streamBytes: size)).store
  }

  /// The id of the history that a snapshot was taken of; zero if the file doesn't say. Blocks.
  public static func historyID(of path: String, fileSystem: any FileSystem) throws -> UInt64 {
    guard try isOwnFile(path, fileSystem: fileSystem) else { return try backend(at: path, on: fileSystem).0.history() }
    return try SnapshotContent.cluster(SnapshotReader(path: path, clusterID: nil, fileSystem: fileSystem)).history
  }

  /// The history that a restore of a snapshot begins. Blocks.
  public static func history(after path: String, fileSystem: any FileSystem) throws -> ClusterHistory {
    ClusterHistory(.restore).descending(from: try historyID(of: path, fileSystem: fileSystem))
  }

  private static func backend(at path: String, on fileSystem: any FileSystem) throws -> (EtcdBackend, size: UInt64) {
    guard let size = try fileSystem.size(path) else {
      throw PersistenceError(.missing, "there is no such snapshot", path: path)
    }
    return (try EtcdBackend(size: size) { try fileSystem.read(path, at: $0, count: $1) }, size)
  }

  /// What a store that is about to found `directory` is built within. The member's first start removes the value files.
  ///
  /// - Throws: `PersistenceError`, `foreign` where the directory holds data already.
  public static func memory(
    _ budget: MemoryBudget?, in directory: String, fileSystem: any FileSystem
  ) throws -> StoreMemory? {
    try checkIsEmpty(directory, on: fileSystem)
    return try budget.map { try MemberMemory($0, directory: directory, fileSystem: fileSystem).store }
  }

  private static func checkIsEmpty(_ directory: String, on fileSystem: any FileSystem) throws {
    for folder in ["", "/wal", "/snap"] {
      let names: [String]
      do { names = try fileSystem.list(directory + folder) } catch {
        if error.code == .missing { continue }
        throw error
      }
      // The root of a disk has a folder of its own.
      let allowed = ["lost+found"] + (folder.isEmpty ? ["wal", "snap", "values"] : [])
      guard names.allSatisfy(allowed.contains) else {
        throw PersistenceError(
          .foreign, "the directory is not empty; restore each member into its own empty directory",
          path: directory + folder)
      }
    }
  }

  /// Makes the data directory of a founding member of a new cluster that begins with a snapshot's state.
  ///
  /// Every founder must be restored from the same file with the same bump. Revisions that clients of the
  /// lost cluster may have seen are passed over, and everything before is compacted, so that their watches
  /// are told to begin anew instead of missing what differs.
  ///
  /// - Parameters:
  ///   - path: a database that a client got of a member, with or without the SHA-256 behind it, or a member's own file.
  ///   - logDirectory: where the log will lie, if not in `wal`.
  ///   - bump: how many revisions are passed over; zero leaves revisions and history as they are.
  ///   - history: the history that begins, to whose ancestors the snapshot's is added. Give it an id only if all
  ///     founders get the same one.
  ///   - puts: keys and values that are written into the snapshot's state first, the same for all founders.
  /// - Returns: the revision at which the new cluster begins.
  /// - Throws: what is wrong with the file; `PersistenceError`, `foreign` where the directory holds data already.
  @discardableResult
  public static func restore(
    _ path: String, into directory: String, logDirectory: String? = nil, identity: ClusterIdentity,
    founders: [ClusterMember], bump: Int64, fileSystem: any FileSystem, logSettings: LogSettings = LogSettings(),
    budget: MemoryBudget? = nil, history: ClusterHistory = ClusterHistory(.restore),
    puts: [(key: String, value: [UInt8])] = []
  ) throws -> Revision {
    let store = try load(path, within: memory(budget, in: directory, fileSystem: fileSystem), fileSystem: fileSystem)
    for (key, value) in puts { try put(value, at: key, into: store) }
    return try found(
      store, into: directory, logDirectory: logDirectory, identity: identity,
      founders: founders, alarms: [], bump: bump, fileSystem: fileSystem, logSettings: logSettings,
      history: history.descending(from: historyID(of: path, fileSystem: fileSystem)))
  }

  private static func put(_ value: [UInt8], at key: String, into store: Store) throws {
    var (body, payload): ([UInt8], [UInt8]) = ([], [])
    Array(key.utf8).withUnsafeBytes { key in
      value.withUnsafeBytes { value in
        var request: PutRequest = PutRequest()
        (request.key, request.value) = (key, value)
        request.append(to: &body)
      }
    }
    CommandBatch.Header(count: 1, proposer: NodeID(0), firstSequence: 0).append(to: &payload)
    body.withUnsafeBytes { CommandBatch.append(.put, body: $0, to: &payload) }
    let applied: AppliedEntry = store.apply(payload, at: store.appliedIndex.next, term: Term(1), wantsResults: true)
    if case .error(let error)? = applied.results.first?.body { throw error }
  }

  /// Makes the data directory of a founding member of a new cluster that begins with a store's state.
  ///
  /// - Parameters:
  ///   - alarms: raised from the first moment on.
  ///   - bump: how many revisions are passed over; zero leaves revisions and history as they are.
  /// - Returns: the revision at which the new cluster begins.
  /// - Throws: `PersistenceError`, `foreign` where the directory holds data already; `ApplyError` for a bump
  ///   beyond the last revision there can be.
  @discardableResult
  public static func found(
    _ store: Store, into directory: String, logDirectory: String? = nil, identity: ClusterIdentity,
    founders: [ClusterMember], alarms: [Alarm], bump: Int64, fileSystem: any FileSystem,
    logSettings: LogSettings = LogSettings(), history: ClusterHistory = ClusterHistory(.restore)
  ) throws -> Revision {
    try store.beginAnew(bump: bump)
    var cluster = ClusterState(members: founders)
    for alarm in alarms {
      cluster.apply(.setAlarm(alarm, isActive: true, isAutomatic: false))
    }
    try checkIsEmpty(directory, on: fileSystem)
    try fileSystem.perform(["", "/wal", "/snap"].map { .createDirectory(path: directory + $0) })
    let view = store.publish()
    try FoundingMark(of: view, founders: founders).write(into: directory, on: fileSystem)
    try HistoryFiles(in: directory, on: fileSystem).save(history, of: identity)
    _ = try SnapshotContent.write(
      SnapshotTask(
        metadata: SnapshotMetadata(
          index: firstIndex, term: Term(1), membership: Membership(voters: founders.map(\.id))),
        view: view, cluster: cluster.encode()),
      directory: directory + "/snap", identity: identity, on: fileSystem)
    // An empty log tells the first start whose directory this is, whatever its flags say.
    let (log, _) = try WriteAheadLog.recover(
      directory: logDirectory ?? directory + "/wal",
      identity: LogIdentity(clusterID: identity.cluster, memberID: identity.member), snapshotIndex: firstIndex,
      snapshotTerm: Term(1), fileSystem: fileSystem, settings: logSettings)
    try log.close(on: fileSystem)
    return view.revision
  }
}
