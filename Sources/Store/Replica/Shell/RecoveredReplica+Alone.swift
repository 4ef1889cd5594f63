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
}
