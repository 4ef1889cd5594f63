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
        // This member has already committed the snapshot's entries, so report the transfer as complete.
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
      if stored.isDiskFull { repair.lacksRoom = true }
      effects.warnings.append(
        ReplicaWarning("a snapshot from {peer} can't be used: {error}", ["peer": peer, "error": failure]))
      effects.sends.append((peer, .snapshotProgress(index: stored.index, offset: 0, accepted: false)))
    } else if let file = stored.file {
      snapshots.received = (file, peer)
    } else if snapshots.received?.file.index != stored.index, stored.index > raft.commit {
      // Don't answer a last chunk that was repeated while the file was being verified: the leader would restart the
      // transfer.
      answerProgress(stored.index, offset: stored.offset, to: peer)
    }
  }

  private mutating func answerProgress(_ index: LogIndex, offset: UInt64, to peer: NodeID) {
    effects.sends.append((peer, .snapshotProgress(index: index, offset: offset, accepted: true)))
  }

  /// Drops the state if a snapshot is to be loaded now. Call it before each `pump`. It returns non-nil only in a turn
  /// that `hasMaintenance` requested.
  ///
  /// - Returns: the snapshot file, which the caller must load and pass to `finishLoading` next, and the view and status
  ///   that readers see meanwhile.
  @inline(__always)
  public mutating func beginLoading() -> (file: SnapshotFile, view: StoreView, status: ReplicaStatus)? {
    snapshots.isLoadDue ? dropState() : nil
  }

  private mutating func dropState() -> (file: SnapshotFile, view: StoreView, status: ReplicaStatus)? {
    snapshots.isLoadDue = false
    guard let (file, sender) = snapshots.received, writing == nil, failure == nil else { return nil }
    snapshots.received = nil
    // Effects are sent only after the load, so the sender gets this acknowledgment when Raft is ready for the following
    // entries.
    answerProgress(file.index, offset: file.bytes, to: sender)
    guard raft.wouldInstallSnapshot(at: file.index) else { return nil }
    snapshots.isLoading = true
    store = store.unloaded()
    view = store.publish()
    return (file, view, currentStatus())
  }

  /// Installs the snapshot that `beginLoading` asked for. If loading failed, the member stops, and a restart rebuilds
  /// the state from its files.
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
    // The recorded state hashes belong to the state that was just replaced.
    agreement = StateAgreement()
    comparison.differsFrom = nil
    proposals.snapshotInstalled(term: metadata.term)
    // The skipped entries may have changed logins, so invalidate all tokens. Clients log in again.
    effects.auth.append(.allInvalidated)
    cluster = loaded.cluster
    store.refusals = cluster.refusals
    stopIfLevelIsUnknown()
    membersChanged()
    snapshots.installed(loaded.summary)
    counters.snapshotsInstalled += 1
    if raft.firstIndex > metadata.index {
      // Raft discarded its log, because the entries on disk conflict with the snapshot or end before it. Restart the
      // WAL too.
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
