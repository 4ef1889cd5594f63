import MVCC
import Persistence
import Primitives
import Raft

// Taking snapshots, and other background work that no request waits for.

extension ReplicaCore {
  /// Whether the next turn should follow at once: physical compaction, a postponed entry or a snapshot load is pending.
  public var hasMaintenance: Bool {
    (maintenanceDue || (postponed != nil && !pace.waitsForReaders) || snapshots.isLoadDue) && failure == nil
  }

  mutating func startBackgroundWork() {
    snapshots.isLoadDue = snapshots.received != nil && writing == nil && longEntry == nil
    if snapshots.isDue(entries: settings.snapshotCount, now) { takeSnapshot() }
    if let job = wal.takeMaintenance() { effects.background.append(.maintenance(job)) }
    let owed: Int = store.takeOwedMaintenance()
    if owed > ReplicaLimits.maintenanceRecordsPerSlice { maintenanceDue = true }
    if longEntry != nil { maintenanceDue = false }
    if maintenanceDue {
      maintenanceDue = store.runMaintenance(budget: max(owed, ReplicaLimits.maintenanceRecordsPerSlice))
      // Compacted records are freed only when no reader can reach them, so publish a new root.
      if store.hasUnpublishedCompaction { (hasApplied, maintenanceDue) = (true, true) }
      if physicallyCompacted != store.compactRevision, store.isCompactionFinished { reportCompactionOnceFreed() }
      // Publish the new size. Otherwise a store that gets no writes would keep reporting its old size, and its quota as
      // used up.
      if !maintenanceDue, store.bytesInUse != publishedBytes { statusChanged = true }
      if !maintenanceDue { evictValues() }
    }
  }

  private mutating func reportCompactionOnceFreed() {
    let deadline: Instant = compactionDeadline ?? now.advanced(by: ReplicaLimits.compactionWait)
    guard store.isCompactionFreed || now >= deadline else {
      compactionDeadline = deadline
      return
    }
    (physicallyCompacted, compactionDeadline) = (store.compactRevision, nil)
    (hasApplied, maintenanceDue) = (true, true)
  }

  /// The background thread has finished something that `Effects.background` asked for.
  public mutating func backgroundFinished(_ result: BackgroundResult) {
    guard failure == nil else { return }
    switch result {
    case .maintenance(let result):
      do { try wal.completed(result) } catch { fail(ReplicaFailure(cause: error)) }
    case .readLog(let read, let result, let request):
      logRead(read, result, for: request)
    case .snapshotTaken(.success(let summary)):
      snapshotTaken(summary)
    case .snapshotTaken(.failure(let failure)):
      // No data is lost, because the log still holds all entries.
      snapshots.failed(now)
      effects.warnings.append(ReplicaWarning("a snapshot could not be written: {error}", ["error": failure]))
    case .snapshotPiece(let request, let chunk):
      snapshots.sender.chunkRead(chunk, for: request, raft: &raft, now: now, into: &effects)
    case .snapshotStored(let stored, let peer):
      snapshotStored(stored, from: peer)
    case .snapshotExported(.success(let export), let token, let sink):
      snapshots.forClients.ended(export)
      effects.deliver(Reply(token: token, outcome: .exported(export)), to: sink)
    case .snapshotExported(.failure(let failure), let token, let sink):
      snapshots.forClients.ended(nil)
      effects.warnings.append(
        ReplicaWarning("a snapshot for a client could not be written: {error}", ["error": failure]))
      effects.fail(token, .diskFailed, to: sink)
    case .snapshotVerified(let index, let damage):
      guard let damage, index == snapshots.newest.metadata.index else { return }
      effects.warnings.append(
        ReplicaWarning("the newest snapshot was damaged and is being rewritten: {error}", ["error": damage]))
      snapshots.mustReplace = true
    case .valuesMaintained(let failure):
      valuesMaintained(failure: failure)
    case .applied(let applied): longEntryEnded(applied)
    case .spillRoom(let bytes): spillRoomMeasured(bytes)
    case .scrubbed(let scrub, let failure): scrubbed(scrub, failure: failure)
    case .membersSaved(let isSaved): membersSaved(isSaved)
    case .damagedFilesDeleted(let folders): damagedFilesDeleted(folders)
    case .purged, .noted:
      break
    }
  }

  // MARK: Taking

  private mutating func takeSnapshot() {
    // Don't take a snapshot while a received one is pending: its view would keep the outgoing state in memory. Don't
    // take one early in a repair either: the member list is then the current one, not the one at the applied entry.
    guard snapshots.received == nil, raft.applied >= repair.index ?? .zero,
      raft.applied > snapshots.newest.metadata.index || snapshots.mustReplace,
      let metadata = raft.snapshotMetadata(at: raft.applied)
    else { return }
    checkViewIsCurrent()
    snapshots.begin()
    effects.background.append(
      .takeSnapshot(SnapshotTask(metadata: metadata, view: view, cluster: cluster.encode())))
  }

  private mutating func snapshotTaken(_ summary: SnapshotSummary) {
    if summary.metadata.index == snapshots.newest.metadata.index {
      return snapshots.rewritten(summary)
    }
    guard summary.metadata.index > snapshots.newest.metadata.index else {
      // A newer one came from the leader meanwhile.
      snapshots.isTaking = false
      return
    }
    counters.snapshotsTaken += 1
    let keepFrom = snapshots.taken(summary, settings)
    invariant(keepFrom.previous <= summary.metadata.index, "log entries are released that no snapshot covers")
    raft.snapshotTaken(summary.metadata, keepFrom: keepFrom)
    wal.release(through: keepFrom.previous)
    effects.background.append(.purgeSnapshots(keeping: snapshots.keptFiles))
  }

  /// Writes the published state to a snapshot file for a client. Answered by `.exported`; refused while
  /// ``ReplicaLimits/clientSnapshots`` such snapshots already exist.
  public mutating func exportSnapshot(token: UInt64, sink: any ReplySink) {
    guard failure == nil, let metadata = raft.snapshotMetadata(at: raft.applied) else {
      return effects.fail(token, .stopped, to: sink)
    }
    guard snapshots.forClients.begin() else {
      return effects.fail(token, .tooManyRequests, to: sink)
    }
    effects.background.append(
      .exportSnapshot(view, term: metadata.term, history: cluster.history, token: token, sink: sink))
  }
}
