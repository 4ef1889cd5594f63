import MVCC
import Persistence
import Primitives
import Raft

// A member that goes on without the others
// ========================================
//
// The problem. A majority of a cluster's machines is lost for good. What is left can't elect a leader, so it can't
// change its members either: the change would need the majority that isn't there.
//
// The design. At the operator's word (`--force-new-cluster`) the member that is left appends to its own log what a
// leader would have: that the others are removed, one after the other, and that it alone votes. A membership holds
// from the moment when its entry is in the log, so the member then elects itself and commits everything before, too.
//
//     log before:   1 2 3 4 5                      voters a b c
//     appended:               6 remove b, 7 remove c   voters a
//
// Entries that no majority may have had are kept, where etcd drops what its disk doesn't know to be committed: some
// of them were acknowledged, and nobody is left who could say which. The cluster's id stays, as in etcd, but a new
// `ClusterHistory` begins.

extension RecoveredReplica {
  /// Makes this member the only one of its cluster. Blocks.
  ///
  /// - Parameter history: the id of the history that begins.
  /// - Returns: the members that were removed.
  /// - Throws: `PersistenceError` where the log can't be written.
  mutating func standAlone(in history: UInt64, disk: ReplicaDisk) throws -> [ClusterMember] {
    let identity: ClusterIdentity = disk.identity
    let known: ClusterState = state().cluster
    let alone = Membership(voters: [identity.member])
    let others = known.members.filter { $0.id != identity.member }

    var contexts = others.map { ClusterCommand.removeMember($0.id).encode() }
    if known.member(identity.member)?.isLearner == true {
      contexts.append(ClusterCommand.promoteMember(identity.member).encode())
    }
    contexts.append(ClusterCommand.setHistory(history, replacing: known.history).encode())
    // A term of its own: nobody else has ever been, or voted, in it with this log.
    let term = Term(max(raftStart.hardState.term, wal.lastTerm).rawValue + 1)
    var entries: [Entry] = []
    for context in contexts {
      var payload: [UInt8] = []
      MembershipEntry(membership: alone, context: context).encode(into: &payload)
      entries.append(
        Entry(
          index: (entries.last?.index ?? wal.lastIndex).next, term: term, kind: .membership,
          payload: payload))
    }
    let hardState = HardState(term: term, vote: identity.member, commit: raftStart.hardState.commit)
    try wal.completed(disk.perform(wal.append(hardState: hardState, entries: entries)))
    raftStart.hardState = hardState
    raftStart.entries += entries
    return others
  }

  /// Whether the newest membership in the log has no other member.
  public func isAlone(_ member: NodeID) -> Bool { state().membership == Membership(voters: [member]) }

  /// Raises the revision of a lone member, compacts everything before it, and closes the files. Blocks.
  ///
  /// The result is a snapshot that lies beyond the log's end, like one from a leader. So the next opening restarts the
  /// log behind it, and a member that joins later gets the snapshot, whatever its release.
  ///
  /// - Parameter bump: how many revisions to pass over, given the one that the whole log leads to.
  /// - Returns: the new revision.
  public mutating func bumpRevision(disk: ReplicaDisk, by bump: (Int64) -> Int64) throws -> Revision {
    let replayed: ReplayedState = ReplayedState(self)
    while replayed.index < wal.lastIndex {
      let entries: [Entry] = try wal.read(
        from: replayed.index.next, through: wal.lastIndex, maxBytes: memory?.budget.startLogBytes ?? 4 << 20,
        on: disk.fileSystem)
      for entry in entries { replayed.apply(entry) }
    }
    if let refusal = FeatureLevel.known.refusal(of: replayed.level) { throw refusal }
    // A store that still follows an etcd has had no clients, and must keep etcd's revisions.
    if !replayed.store.isMoving { try replayed.store.beginAnew(bump: bump(replayed.store.revision.rawValue)) }
    var task: SnapshotTask = replayed.snapshotTask()
    task.metadata = SnapshotMetadata(
      index: wal.lastIndex.next, term: wal.lastTerm, membership: Membership(voters: [disk.identity.member]))
    _ = try SnapshotContent.write(
      task, directory: disk.directory + "/snap", identity: disk.identity, on: disk.fileSystem)
    try wal.close(on: disk.fileSystem)
    return task.view.revision
  }
}
