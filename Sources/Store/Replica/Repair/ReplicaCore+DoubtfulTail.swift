import MVCC
import Persistence
import Primitives
import Raft

// A member whose log ended in a torn or damaged write settles that with its peers: see `RaftCore+LostEntries`.

extension ReplicaCore {
  /// Called at every tick while the tail is doubtful.
  mutating func settleDoubtfulTail() {
    guard let doubtTerm = raft.doubtTerm else {
      (repair.isInDoubt, statusChanged) = (false, true)
      wal.endDoubt()
      return
    }
    guard let leader else { return warnOfWaitIfDue() }
    // The leader of a later term sends an entry of its own, which settles the tail.
    guard raft.term == doubtTerm, role != .leader, now >= repair.nextBarrier else { return }
    repair.nextBarrier = now.advanced(by: settings.electionTimeout)
    let barrier: [UInt8] = sequence.payload { CommandBatch.appendLeaseCheckpoint([], to: &$0) }
    effects.sends.append((leader, .forward(payload: barrier)))
  }

  private mutating func warnOfWaitIfDue() {
    guard now >= repair.nextDoubtWarning else { return }
    repair.nextDoubtWarning = now.advanced(by: ReplicaLimits.doubtWarningInterval)
    let awaited: [String] = raft.awaitedVoters.map { id in
      cluster.member(id).flatMap { $0.name.isEmpty ? nil : $0.name } ?? "\(id)"
    }
    if awaited.isEmpty { return }
    effects.warnings.append(
      ReplicaWarning(
        "this member doesn't vote until it hears from {members}, which may have the only copy of entries that its log "
          + "lost in a crash. Start them; if they are lost for good, accept that risk: stop this member, delete {file} "
          + "and start it again", ["members": awaited.joined(separator: ", "), "file": wal.highWaterMarkPath]))
  }
}
