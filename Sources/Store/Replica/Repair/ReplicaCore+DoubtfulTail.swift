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
    raft.peersShareRelease = raft.membership.members.allSatisfy {
      cluster.releases.contains(MemberRelease(member: $0, release: settings.release))
    }
    noteWait()
    guard let leader else { return warnOfWaitIfDue() }
    // The leader of a later term sends an entry of its own, which settles the tail.
    guard raft.term == doubtTerm, role != .leader, now >= repair.nextBarrier else { return }
    repair.nextBarrier = now.advanced(by: settings.electionTimeout)
    let barrier: [UInt8] = sequence.payload { CommandBatch.appendLeaseCheckpoint([], to: &$0) }
    effects.sends.append((leader, .forward(payload: barrier)))
  }

  /// See ``ReplicaStatus/waitReason``.
  var waitReason: String? {
    if repair.awaitedVoters.isEmpty { return nil }
    let limit: String = waitLimit.map { "for up to \($0) once a majority runs" } ?? "without a time limit"
    let cause: String = repair.isTorn ? "torn, by a crash or by copying its files" : "damaged in a crash"
    return "this member's last write was \(cause); before it votes it waits \(limit) to hear from \(awaitedNames), "
      + "which may have the only copy"
  }

  /// The voters for whom this member waits until they return, or until an operator deletes its high-water mark.
  public var votersAwaitedWithoutLimit: [NodeID] { repair.isInDoubt && waitLimit == nil ? repair.awaitedVoters : [] }

  private var waitLimit: Duration? { repair.isTorn ? settings.tornWriteTimeout : nil }

  private var awaitedNames: String {
    repair.awaitedVoters.map { id in cluster.member(id).flatMap { $0.name.isEmpty ? nil : $0.name } ?? "\(id)" }
      .joined(separator: " and ")
  }

  private mutating func noteWait() {
    if raft.hasStoppedWaiting, !repair.hasStoppedWaiting, !repair.awaitedVoters.isEmpty {
      effects.warnings.append(
        ReplicaWarning(
          "going on without {members}: this member takes its torn last write for unacknowledged, and votes again. Any "
            + "torn bytes stay in {files}", ["members": awaitedNames, "files": wal.droppedTailsPattern]))
    }
    repair.hasStoppedWaiting = raft.hasStoppedWaiting
    let awaited: [NodeID] = leader != nil || raft.hasStoppedWaiting ? [] : raft.awaitedVoters
    if exchange(&repair.awaitedVoters, with: awaited) != awaited { statusChanged = true }
  }

  private mutating func warnOfWaitIfDue() {
    guard now >= repair.nextDoubtWarning, !repair.awaitedVoters.isEmpty else { return }
    repair.nextDoubtWarning = now.advanced(by: ReplicaLimits.doubtWarningInterval)
    if let waitLimit {
      return effects.warnings.append(
        ReplicaWarning(
          "this member doesn't vote until it hears from {members}, which may have the only copy of its torn last write, "
            + "or until a majority has run for {timeout}", ["members": awaitedNames, "timeout": waitLimit]))
    }
    effects.warnings.append(
      ReplicaWarning(
        "this member doesn't vote until it hears from {members}, which may have the only copy of entries that its log "
          + "lost in a crash. Start them; if they are lost or can't start, accept that risk: stop this member, delete "
          + "{file} and start it again", ["members": awaitedNames, "file": wal.highWaterMarkPath]))
  }
}
