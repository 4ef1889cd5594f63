import Persistence
import Primitives
import Raft

// From Raft's wishes to the disk, one write at a time.

/// What Raft wants in the log and the log has not begun to write.
///
/// Several `Ready`s add up here while a write is under way: they become one batch with one sync.
struct UnwrittenLog {
  var hardState: HardState?
  var entries: [Entry] = []
  /// The newest ticket; durable means that all before it are, too.
  var ticket: PersistTicket?

  var isEmpty: Bool { ticket == nil }

  mutating func append(_ ready: Ready) {
    if let hardState = ready.hardState { self.hardState = hardState }
    if let ticket = ready.ticket { self.ticket = ticket }
    guard let first = ready.entries.first else { return }
    // A conflict's repair replaces entries that never reached the disk.
    if let position = entries.firstIndex(where: { $0.index >= first.index }) {
      entries.removeSubrange(position...)
    }
    if entries.isEmpty {
      entries = ready.entries
    } else {
      entries.append(contentsOf: ready.entries)
    }
  }
}

/// A write that the disk has not answered.
struct LogWriteInProgress {
  /// What Raft hears when it is durable; nil where the log only starts anew behind a snapshot.
  let raftTicket: PersistTicket?
  let diskTicket: DiskTicket
  /// Nil where its duration says nothing of a usual write's.
  var startedAt: Instant?
}

extension ReplicaCore {
  /// Gives the log everything that waits for it, if it is free.
  mutating func startLogWrite() {
    guard writing == nil, failure == nil, let ticket = unwritten.ticket else { return }
    let batch = unwritten
    unwritten = UnwrittenLog()
    let job = wal.append(hardState: batch.hardState, entries: batch.entries)
    writing = LogWriteInProgress(raftTicket: ticket, diskTicket: job.ticket, startedAt: now)
    counters.logWrites += 1
    counters.logBytes += job.writtenBytes
    effects.log = job
    for entry in batch.entries {
      snapshots.noteLogged(bytes: entry.payload.count, index: entry.index)
    }
  }

  /// The disk has finished the write that `Effects.log` asked for.
  public mutating func logWritten(_ result: DiskResult) {
    guard let write = writing, write.diskTicket == result.ticket else {
      return fail(ReplicaFailure("the log completed \(result.ticket), which was not pending"))
    }
    if let job = wal.jobToRepeat(after: result) { return diskSpace.repeatLater(job, now: now) }
    writing = nil
    do {
      try wal.completed(result)
    } catch {
      // A failed sync is never retried: the kernel may have dropped the pages and call the next sync a success.
      return fail(ReplicaFailure("the log could not be written", cause: error))
    }
    if let start = write.startedAt { groupCommit.synced(nanoseconds: now.nanoseconds(since: start)) }
    if let ticket = write.raftTicket { raft.persisted(ticket) }
    checkAfterLogWrite()
  }

  mutating func checkDiskSpace() {
    if diskSpace.update(isLow: wal.isSpaceLow, into: &effects) { statusChanged = true }
    if role == .leader, diskSpace.takeTransfer(at: now) {
      diskSpace.lastSuccessor = handOverLeadership(after: diskSpace.lastSuccessor)
    }
    diskSpace.retryPreparation(of: &wal, now: now, into: &effects)
    diskSpace.repeatWriteIfDue(at: now, into: &effects)
    diskSpace.measureLoad(of: &wal, now: now)
  }

  /// A member that has become quiet would otherwise keep the entries of its last burst in memory for good.
  mutating func dropOldTail() {
    guard now >= tailExpiry.at else { return }
    if raft.tailBytes > ReplicaLimits.entryBytes { raft.dropTail(through: tailExpiry.index) }
    tailExpiry = (now.advanced(by: ReplicaLimits.tailLifetime), raft.applied)
  }

  /// Whether the log can take so many bytes more, behind those that wait for it. O(1) unless the disk is full.
  func hasRoom(for bytes: @autoclosure () -> Int) -> Bool {
    guard wal.isDiskFull else { return true }
    let unwrittenBytes = unwritten.entries.reduce(0) { $0 + $1.payload.count }
    return wal.hasRoom(for: unwrittenBytes + proposals.unproposedBytes + bytes())
  }

  mutating func readLog(_ request: LogRead) {
    do {
      let read = try wal.readJob(
        from: request.from, through: request.through, maxBytes: request.maxBytes)
      effects.background.append(.readLog(read, request))
    } catch {
      raft.entriesRead(LogReadAnswer(request: request, entries: nil))
    }
  }

  mutating func logRead(_ read: LogReadJob, _ result: DiskResult, for request: LogRead) {
    // Whoever can't have the entries gets a snapshot, which must be newer than they are. Until it is there the peer asks
    // again.
    let needsSnapshot = request.from > snapshots.newest.metadata.index && !snapshots.mustReplace && !snapshots.isTaking
    do {
      let entries = try wal.entries(of: read, from: result)
      let isWithheld = hasAppliedBump(among: entries)
      if isWithheld, needsSnapshot { snapshots.mustReplace = true }
      raft.entriesRead(LogReadAnswer(request: request, entries: isWithheld ? nil : entries))
    } catch {
      if error.code != .released, needsSnapshot {
        effects.warnings.append(
          ReplicaWarning(
            "old entries could not be read for {peer}: {error}", ["peer": request.peer, "error": "\(error)"]))
        snapshots.mustReplace = true
      }
      raft.entriesRead(LogReadAnswer(request: request, entries: nil))
    }
  }
}
