import MVCC
import Persistence
import Primitives
import Raft

/// A member as its files tell it: the newest sound snapshot, and the log behind it.
public struct RecoveredReplica {
  var wal: WriteAheadLog
  var store: Store
  var cluster: ClusterState
  var snapshot: SnapshotSummary
  var logBytes: UInt64
  var raftStart: StartState
  /// Nil without a memory budget.
  var memory: MemberMemory?
  /// Set if `raftStart` has only the outline of its committed entries.
  var replay: LogReplay?
  /// Newer snapshots that could not be used, and why.
  public var rejected: [PersistenceError]
  /// What the start has cut off the log, and the damage to the log's files that cost no data.
  public var droppedTail: DroppedTail?
  var harmlessDamage: [PersistenceError] = []
  /// The folders of damaged files that the start has deleted to make room for a repair.
  var deletedFolders: [String] = []
  /// Whether the member starts for the first time.
  public var isNew: Bool
  /// Whether the member has neither voted nor stored anything but its initial state.
  public var hasEmptyLog: Bool = false
  /// Whether it has lost its files, and has yet to get their content back: see `ClusterPosition`.
  public var isRepairing: Bool { raftStart.repairIndex > .zero }
  /// Whether its log may have lost acknowledged entries at the end: see `RaftCore.doubtTerm`.
  public var hasDoubtfulTail: Bool { raftStart.doubtTerm != nil }
  /// Whether that tail looked exactly like a torn write.
  public var hasTornTail: Bool { raftStart.isTorn }
  /// The log entries behind the snapshot.
  public var logEntries: Int { raftStart.entries.count }
  public var snapshotIndex: LogIndex { snapshot.metadata.index }
  /// The cluster's feature level, as the snapshot has it.
  public var level: FeatureLevel { cluster.level }

  /// The members as the snapshot and the whole log behind it name them.
  ///
  /// Some of the log may not be committed, and will be replaced then; but who must be asked whether it is
  /// can't be reached without an address.
  public var roster: ClusterRoster {
    let known: ClusterState = state().cluster
    // One whose removal is not committed still takes part.
    let missing = cluster.members.filter { known.member($0.id) == nil }
    return ClusterRoster(
      members: known.members + missing, removed: cluster.removed, level: cluster.level)
  }

  /// The members as the snapshot and the log through `last` name them, committed or not. O(entries).
  func state(through last: LogIndex = LogIndex(.max)) -> (cluster: ClusterState, membership: Membership) {
    var (known, membership): (ClusterState, Membership) = (cluster, raftStart.snapshot.membership)
    for entry in raftStart.entries where entry.index <= last {
      if let command = ClusterCommand.carried(by: entry) { known.apply(command) }
      if entry.kind == .membership, let change = try? MembershipEntry.decode(entry.payload) {
        membership = change.membership
      }
    }
    return (known, membership)
  }

  /// Whose data a directory holds; nil where there is none. Blocks.
  ///
  /// - Throws: `PersistenceError` for files that can't be read, and where a member has run whose log is gone.
  public static func owner(
    of directory: String, logDirectory: String? = nil, fileSystem: any FileSystem
  ) throws -> ClusterIdentity? {
    try fileSystem.perform([.createDirectory(path: directory)])
    let owner = try WriteAheadLog.identity(
      in: logDirectory ?? directory + "/wal", fileSystem: fileSystem)
    if owner == nil, try fileSystem.size(note(in: directory)) != nil {
      throw lostLog(logDirectory ?? directory + "/wal", fileSystem)
    }
    guard let owner else { return try ClusterPosition.read(.repairing, in: directory, on: fileSystem)?.identity }
    return ClusterIdentity(cluster: owner.clusterID, member: owner.memberID)
  }

  /// A file that says that there was a log. With it and without a log no member starts.
  public static func note(in directory: String) -> String { directory + "/has-run" }

  private static func lostLog(_ path: String, _ fileSystem: any FileSystem) -> PersistenceError {
    let names: [String] = (try? fileSystem.list(path)) ?? []
    if names.contains(where: { $0.hasSuffix(".wal") }) {
      return PersistenceError(.corrupt, "the write-ahead log is missing its segments' headers", path: path)
    }
    // The mark shows that the log's disk is mounted.
    if names.contains(WriteAheadLog.highWaterMarkName) {
      return PersistenceError(.corrupt, "the write-ahead log is missing all of its segments", path: path)
    }
    return PersistenceError(
      .missing,
      "this member has run before, but its write-ahead log is missing: if the log was moved, give its path "
        + "(--wal-dir); if it is lost, replace this member: remove it, move the directory away and add it again",
      path: path)
  }

  /// Reads a member's files, or makes them if there are none. Blocks.
  ///
  /// A new member starts from a snapshot at index zero that holds the founding members, so that who votes
  /// is always read from the replicated configuration and never from flags.
  ///
  /// - Parameters:
  ///   - directory: the member's own; `wal` and `snap` are made in it.
  ///   - logDirectory: where the log lies, if not in `wal`.
  ///   - founders: the members of a new cluster, or of the one that this member joins; of no effect where
  ///     files exist.
  ///   - isJoining: whether the cluster runs already. The member then has no vote until the others give it
  ///     one; where they stand, their log tells it.
  ///   - soleFounder: this member, if it is known to have founded the cluster alone. Its founding snapshot can then be
  ///     written again.
  ///   - budget: how much memory the member may use; nil for any amount.
  ///   - valueFileSystem: for the value files, if not `fileSystem`. One of their own keeps readers from closing the log's
  ///     files, and from waiting for its lock.
  ///   - onGrowth: called when the state has grown by some ``ReplicaLimits/growthBytes``, here and while the member runs, on
  ///     the thread that made it grow.
  /// - Throws: `PersistenceError` or `ReplicaFailure`, saying what is wrong with which file.
  public static func open(
    directory: String, logDirectory: String? = nil, identity: ClusterIdentity,
    founders: [ClusterMember], isJoining: Bool = false, soleFounder: ClusterMember? = nil, fileSystem: any FileSystem,
    logSettings: LogSettings = LogSettings(), budget: MemoryBudget? = nil, valueFileSystem: (any FileSystem)? = nil,
    onGrowth: @escaping @Sendable () -> Void = {}
  ) throws -> (recovered: RecoveredReplica, disk: ReplicaDisk) {
    let logDirectory = logDirectory ?? directory + "/wal"
    let logIdentity = LogIdentity(clusterID: identity.cluster, memberID: identity.member)
    try fileSystem.perform([.createDirectory(path: directory)])
    let owner = try WriteAheadLog.identity(in: logDirectory, fileSystem: fileSystem)
    if let owner, owner != logIdentity {
      throw PersistenceError(
        .foreign,
        "the data belongs to member \(owner.memberID) in cluster \(String(owner.clusterID, radix: 16)), but "
          + "the flags name member \(identity.member) of cluster "
          + "\(String(identity.cluster, radix: 16)); give this member its own --data-dir, or the flags "
          + "the cluster was started with", path: logDirectory)
    }
    let barrier: ClusterPosition? = try ClusterPosition.read(.repairing, in: directory, on: fileSystem)
    let damagedFiles: DamagedFiles = DamagedFiles(data: directory, log: logDirectory, fileSystem: fileSystem)
    let deletedFolders: [String] = barrier != nil && damagedFiles.areInTheWay ? damagedFiles.deleteKeptFiles() : []
    var catalog = try SnapshotCatalog.open(
      directory: directory + "/snap", clusterID: identity.cluster, fileSystem: fileSystem)
    var (reader, rejected) = try catalog.newest(fileSystem)
    let isNew = reader == nil && owner == nil && rejected.isEmpty
    if reader == nil, !isNew, barrier == nil, let soleFounder,
      try WriteAheadLog.hasFirstSegment(in: logDirectory, fileSystem: fileSystem)
    {
      catalog.add(
        try SnapshotContent.write(
          foundingSnapshot([soleFounder], newcomer: nil), directory: catalog.directory, identity: identity,
          on: fileSystem))
      reader = try catalog.newest(fileSystem).reader
    }
    if reader == nil {
      guard isNew else {
        throw PersistenceError(
          .corrupt,
          "the log is there but no snapshot can be used; restore this member from its peers"
            + rejected.map { " (\($0))" }.joined(),
          path: catalog.directory)
      }
      let isNewcomer: Bool = barrier.map { $0.index == .zero } ?? isJoining
      let file = try SnapshotContent.write(
        foundingSnapshot(barrier?.members ?? founders, newcomer: isNewcomer ? identity.member : nil),
        directory: catalog.directory, identity: identity, on: fileSystem)
      catalog.add(file)
      (reader, rejected) = try catalog.newest(fileSystem)
    }
    guard let reader else { throw ReplicaFailure("the initial snapshot can't be read back") }
    // Votes and entries that a quorum counted were in the log. The founding snapshot alone doesn't tell whether there was
    // one: the first start may have been cut short before it, or the directory been made by a restore.
    let note = note(in: directory)
    let isNoted = try fileSystem.size(note) != nil
    guard owner != nil || (reader.file.index <= SnapshotRestore.firstIndex && !isNoted) else {
      throw lostLog(logDirectory, fileSystem)
    }
    // The log first: recovery reads whole segments, which are gone by the time the state takes its memory.
    var (wal, log, logBytes, replay) = try LogReplay.recover(
      logDirectory, logIdentity, behind: reader.file, keptBytes: budget?.startLogBytes ?? .max, fileSystem, logSettings)
    if let barrier, log.hardState.term < barrier.term {
      (log.hardState.term, log.hardState.vote) = (barrier.term, identity.member)
      try wal.completed(wal.append(hardState: log.hardState, entries: []).perform(on: fileSystem))
    }
    let memory = try budget.map {
      try MemberMemory($0, directory: directory, fileSystem: valueFileSystem ?? fileSystem)
    }
    let loaded = try SnapshotContent.load(reader, within: memory?.store, onGrowth: onGrowth)
    let metadata = loaded.summary.metadata
    if !isNoted {
      // A full disk must not keep a member from starting; the next start tries again.
      let text = "This member has voted and written to its log. It must not start without that log.\n"
      do {
        try fileSystem.perform([
          .write(path: note, offset: 0, bytes: .array([UInt8](text.utf8))), .syncData(path: note),
          .syncDirectory(path: directory),
        ])
      } catch {
        guard error.code == .diskFull else { throw error }
      }
    }
    if barrier?.index == .zero { try ClusterPosition.remove(.repairing, in: directory, on: fileSystem) }
    let repairIndex: LogIndex = barrier?.index ?? .zero
    var recovered = RecoveredReplica(
      wal: wal, store: loaded.store, cluster: loaded.cluster, snapshot: loaded.summary,
      logBytes: logBytes,
      raftStart: StartState(
        hardState: log.hardState, snapshot: metadata, entries: log.entries,
        olderTerms: log.olderTerms),
      memory: memory, replay: replay, rejected: rejected, isNew: isNew && repairIndex == .zero)
    (recovered.raftStart.repairIndex, recovered.raftStart.repairTerm) = (repairIndex, barrier?.term)
    (recovered.raftStart.doubtTerm, recovered.droppedTail) = (log.doubtTerm, log.droppedTail)
    recovered.raftStart.isTorn = log.isTorn
    recovered.hasEmptyLog =
      barrier == nil && log.entries.isEmpty && log.droppedTail == nil && log.hardState.term <= metadata.term
      && metadata.index <= SnapshotRestore.firstIndex && metadata.term <= Term(1)
    (recovered.harmlessDamage, recovered.deletedFolders) = (log.harmlessDamage, deletedFolders)
    let disk = ReplicaDisk(
      fileSystem: fileSystem, identity: identity, directory: directory, logDirectory: logDirectory, catalog: catalog,
      onGrowth: onGrowth)
    disk.memory = memory
    return (recovered, disk)
  }

  private static func foundingSnapshot(
    _ founders: [ClusterMember], newcomer: NodeID?
  ) -> SnapshotTask {
    let isLearner = { (member: ClusterMember) in member.isLearner || member.id == newcomer }
    return SnapshotTask(
      metadata: SnapshotMetadata(
        index: .zero, term: .zero,
        membership: Membership(
          voters: founders.filter { !isLearner($0) }.map(\.id),
          learners: founders.filter(isLearner).map(\.id))),
      view: Store().publish(), cluster: ClusterState(members: founders).encode())
  }
}
