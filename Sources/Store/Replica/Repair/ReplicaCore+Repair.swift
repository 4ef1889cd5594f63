import Persistence
import Primitives
import Raft

// A running member has its whole state, so it needs no peer to replace a file that the scrub finds damaged. It writes a
// snapshot. For a damaged segment it also begins a new one, and releases the log up to there.

/// What the core knows of its files' health.
struct RepairState {
  /// The index of the barrier, until the member has applied and stored it: see `ClusterPosition`.
  var index: LogIndex?
  /// Whether the log's tail is doubtful, and when the member next asks for a barrier or warns that it is waiting.
  var isInDoubt: Bool
  var nextBarrier: Instant = .origin
  var nextDoubtWarning: Instant
  /// Whether that tail looked like a torn write, the voters that the member waits for, and whether it has given them up.
  let isTorn: Bool
  var awaitedVoters: [NodeID] = []
  var hasStoppedWaiting: Bool = false
  /// Whether a snapshot from the leader has found no room, and whether the damaged files were deleted for lack of room.
  var lacksRoom: Bool = false
  var hasMadeRoom: Bool = false
  /// The scrub between two of its steps.
  var scrub: Scrub?
  var scrubStartedAt: Instant = .origin
  /// Whether the current pass has recorded a repair. One accident often harms several files, and counts once.
  var hasPassFoundDamage: Bool = false
  /// Nil while a step is under way, and where nothing is scrubbed.
  var nextScrubStep: Instant?
  /// The member list that is saved, or about to be saved, in the file `members`.
  var savedMembers: [ClusterMember] = []
  var nextSave: Instant = .origin

  init(_ recovered: RecoveredReplica, settings: ReplicaSettings, now: Instant) {
    index = recovered.isRepairing ? recovered.raftStart.repairIndex : nil
    isInDoubt = recovered.raftStart.doubtTerm != nil
    isTorn = recovered.hasTornTail
    nextDoubtWarning = now.advanced(by: settings.electionTimeout * 5)
    nextScrubStep = settings.scrubInterval.map { now.advanced(by: $0) }
  }
}

extension ReplicaCore {
  /// Called at every tick.
  mutating func checkFiles() {
    if let index = repair.index, !raft.isRepairing, raft.applied >= index {
      repair.index = nil
      statusChanged = true
      effects.background.append(.endRepair)
      effects.warnings.append("the repair is complete: this member has its data back, and votes again")
    }
    if repair.isInDoubt { settleDoubtfulTail() }
    makeRoomToCatchUp()
    // While it catches up, a member goes through the member lists of the past.
    if catchUp.isReady, repair.savedMembers != cluster.members, now >= repair.nextSave {
      repair.savedMembers = cluster.members
      effects.background.append(.saveMembers(ClusterPosition(identity, currentStatus())))
    }
    replaceAbandonedSegments()
    guard let due = repair.nextScrubStep, now >= due else { return }
    if repair.scrub == nil { (repair.scrubStartedAt, repair.hasPassFoundDamage) = (now, false) }
    guard let scrub = repair.scrub.take() ?? Scrub(wal, snapshot: snapshots.newest.file) else { return }
    repair.nextScrubStep = nil
    effects.background.append(.scrub(scrub))
  }

  /// Reports what the start has found, and replaces the damaged files that it could do without.
  mutating func report(_ recovered: borrowing RecoveredReplica) {
    if !recovered.rejected.isEmpty, found(recovered.rejected[0]) { snapshots.mustReplace = true }
    for damage in recovered.harmlessDamage { _ = found(damage) }
    damagedFilesDeleted(recovered.deletedFolders)
  }

  /// A leader that is alive has all that the damaged files held, and they must not keep the member from catching up.
  private mutating func makeRoomToCatchUp() {
    guard !repair.hasMadeRoom, leader != nil, !catchUp.isReady, repair.lacksRoom || wal.isDiskFull else { return }
    repair.hasMadeRoom = true
    effects.background.append(.deleteDamagedFiles)
  }

  mutating func damagedFilesDeleted(_ folders: [String]) {
    if folders.isEmpty { return }
    wal.retryMaintenance()
    effects.warnings.append(.damagedFilesDeleted(folders))
  }

  mutating func membersSaved(_ isSaved: Bool) {
    if isSaved { return }
    repair.savedMembers = []
    repair.nextSave = now.advanced(by: ReplicaLimits.logMaintenanceRetry)
  }

  mutating func scrubbed(_ scrub: Scrub, failure: PersistenceError?) {
    var scrub: Scrub = scrub
    wal.discard(lostFiles: scrub.lostFiles)
    if let failure, failure.isDamage || failure.code == .missing {
      switch scrub.subject {
      case .segment(let generation) where wal.relies(onSegment: generation):
        if found(failure) { wal.abandon(segment: generation) }
      case .snapshot(snapshots.newest.file) where !snapshots.isTaking && !snapshots.mustReplace:
        snapshots.mustReplace = found(failure)
      default: break
      }
    } else if let failure {
      effects.warnings.append(ReplicaWarning("a file could not be scrubbed: {error}", ["error": failure]))
    }
    if failure != nil { scrub.endFile() }
    guard scrub.subject == nil else {
      repair.scrub = scrub
      repair.nextScrubStep = now.advanced(by: ReplicaLimits.scrubStep.interval)
      return
    }
    counters.scrubs += 1
    statusChanged = true
    let pause: UInt64 = now.nanoseconds(since: repair.scrubStartedAt) * ReplicaLimits.scrubPauseFactor
    repair.nextScrubStep = settings.scrubInterval.map { now.advanced(byNanoseconds: max($0.wholeNanoseconds, pause)) }
  }

  /// Reports a damaged file.
  ///
  /// - Returns: whether it is to be replaced.
  mutating func found(_ damage: PersistenceError) -> Bool {
    counters.damagedFiles += 1
    statusChanged = true
    let message: String =
      settings.repairsItself
      ? "a damaged file is being replaced; check the disk: {error}"
      : "a file is damaged, and --auto-repair is off: {error}"
    effects.warnings.append(ReplicaWarning(message, ["error": damage]))
    if settings.repairsItself, !repair.hasPassFoundDamage { effects.background.append(.noteDamage(damage)) }
    repair.hasPassFoundDamage = true
    return settings.repairsItself
  }

  private mutating func replaceAbandonedSegments() {
    if wal.isLeavingDamagedSegment || wal.hasStaleMark, writing == nil, failure == nil {
      // An idle member has no other batch that would begin a segment or write the high-water mark.
      let job: DiskJob = wal.append(hardState: wal.hardState, entries: [])
      writing = LogWriteInProgress(raftTicket: nil, diskTicket: job.ticket)
      effects.log = job
    }
    guard let last = wal.lastAbandonedIndex, raft.applied >= last, !snapshots.isTaking else { return }
    guard snapshots.newest.metadata.index >= last else {
      snapshots.mustReplace = true
      return
    }
    raft.snapshotTaken(snapshots.newest.metadata, keepFrom: last.next)
    wal.release(through: last)
  }
}
