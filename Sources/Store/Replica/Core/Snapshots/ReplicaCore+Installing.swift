import MVCC
import Persistence
import Primitives
import Raft

// Snapshots from the leader.
//
// The background stores the chunks and verifies the file. Then the member drops its state and loads the new one, within
// one turn: to Raft that is a process that pauses, and memory never holds two states. A member that needs a snapshot is of
// no use to a quorum before it has installed it, so the pause holds up nobody else.

extension ReplicaCore {
  mutating func receiveSnapshotChunk(_ chunk: SnapshotChunk, from peer: NodeID) {
    let offered = SnapshotMetadata(index: chunk.index, term: chunk.snapshotTerm, membership: Membership())
    guard raft.snapshotOffered(offered, by: peer, term: chunk.term) else {
      if chunk.index <= raft.commit {
        // It arrived by other ways: nothing is missing.
        answerProgress(chunk.index, offset: chunk.fileBytes, to: peer)
      }
      return
    }
    // A repeated chunk would begin the file again.
    if snapshots.received?.file.index == chunk.index { return }
    effects.background.append(.storeSnapshot(chunk, from: peer))
  }

  mutating func snapshotStored(_ stored: SnapshotStored, from peer: NodeID) {
    if let failure = stored.failure {
      effects.warnings.append(
        ReplicaWarning("a snapshot from {peer} can't be used: {error}", ["peer": peer, "error": failure]))
      effects.sends.append((peer, .snapshotProgress(index: stored.index, offset: 0, accepted: false)))
    } else if let file = stored.file {
      snapshots.received = (file, peer)
    } else if snapshots.received?.file.index != stored.index, stored.index > raft.commit {
      // Not for a last chunk that was repeated while the file was verified: the leader would begin again.
      answerProgress(stored.index, offset: stored.offset, to: peer)
    }
  }

  private mutating func answerProgress(_ index: LogIndex, offset: UInt64, to peer: NodeID) {
    effects.sends.append((peer, .snapshotProgress(index: index, offset: offset, accepted: true)))
  }

  /// Drops the state if a snapshot is to be loaded now. To be asked before each `pump`; only a turn that `hasMaintenance`
  /// has called for gets an answer.
  ///
  /// - Returns: the file, whose state `finishLoading` must get next, and what readers are to see meanwhile.
  @inline(__always)
  public mutating func beginLoading() -> (file: SnapshotFile, view: StoreView, status: ReplicaStatus)? {
    snapshots.isLoadDue ? dropState() : nil
  }

  private mutating func dropState() -> (file: SnapshotFile, view: StoreView, status: ReplicaStatus)? {
    snapshots.isLoadDue = false
    guard let (file, sender) = snapshots.received, writing == nil, failure == nil else { return nil }
    snapshots.received = nil
    // Effects leave after the load, so the sender hears of it when Raft is ready for the entries that follow.
    answerProgress(file.index, offset: file.bytes, to: sender)
    guard raft.wouldInstallSnapshot(at: file.index) else { return nil }
    snapshots.isLoading = true
    store = store.unloaded()
    view = store.publish()
    return (file, view, currentStatus())
  }

  /// Takes the state that `beginLoading` asked for. Without it the member stops: a start rebuilds its state from its files.
  public mutating func finishLoading(_ result: Result<LoadedSnapshot, ReplicaFailure>) {
    switch result {
    case .success(let loaded):
      snapshots.isLoading = false
      install(loaded)
    case .failure(let failure):
      effects = Effects()
      fail(failure)
    }
  }

  private mutating func install(_ loaded: LoadedSnapshot) {
    let metadata = loaded.summary.metadata
    let isInstalled = raft.snapshotInstalled(metadata)
    invariant(isInstalled, "an event reached the core while it loaded a snapshot")
    let before = store.revision
    store = loaded.store
    // What was remembered is of another past.
    agreement = StateAgreement()
    proposals.snapshotInstalled(term: metadata.term)
    // What the skipped entries said about logins is unknown; clients log in again.
    effects.auth.append(.allInvalidated)
    cluster = loaded.cluster
    store.refusals = cluster.refusals
    stopIfLevelIsUnknown()
    membersChanged()
    snapshots.installed(loaded.summary)
    counters.snapshotsInstalled += 1
    if raft.firstIndex > metadata.index {
      // Raft gave its log up: what the disk holds is another history's, or leaves a gap.
      unwritten.entries = []
      let hardState = unwritten.hardState ?? wal.hardState
      let job = wal.restart(after: metadata.index, term: metadata.term, hardState: hardState)
      writing = LogWriteInProgress(raftTicket: nil, diskTicket: job.ticket)
      effects.log = job
    }
    hasApplied = true
    effects.background.append(.purgeSnapshots(keeping: snapshots.keptFiles))
    if store.revision > before { watches.interrupt(after: before) }
  }
}
