import MVCC
import Persistence
import Primitives
import Raft

// The core's part in keeping within a memory budget.
//
// This is the one place where the core is not free of I/O: applying an entry, and matching its events, may read a value
// from its file, or write blocks when the background is behind. `Store.mayWaitForDisk` makes such entries wait for a turn
// of their own, which the writer thread takes and never an event loop.

/// What the core knows of its budget and of the work on value files.
final class MemoryState {
  /// How long after a failed write the value files are tried again.
  static let retryInterval: Duration = .seconds(1)

  let budget: MemoryBudget
  let values: ValueLog
  /// A `maintainValues` task is under way.
  var isMaintaining: Bool = false
  /// When maintenance is tried again; nil unless the last one failed.
  var retry: Instant?
  /// The last pump has asked for a turn of the writer, in which values are evicted.
  var isEvictionDue: Bool = false
  /// `values.fileReads` as of the last tick.
  var fileReads: Int = 0
  /// The disk space available for spilled tombstones, as last measured.
  var spillRoom: Int = .max
  /// When `spillRoom` is next measured; nil while a measurement is under way.
  var nextMeasurement: Instant? = .origin
  /// A failure during startup. The first turn reports it.
  var startFailure: ReplicaFailure?

  init(_ memory: MemberMemory) {
    budget = memory.budget
    values = memory.values
  }

  /// The bytes that can't be evicted from memory.
  func residentBytes(_ store: Store) -> Int { store.memoryBytes + values.residentBytes }

  /// The memory that tombstones may use when the disk has no room for them.
  func spareBytes(_ store: Store) -> Int { max(budget.overflowBytes - residentBytes(store), 0) }

  func tombstoneRoom(_ store: Store) -> Int { spareBytes(store) + min(spillRoom, .max / 2) }

  /// The disk space needed for an entry's tombstones that don't fit into memory.
  func spillBytes(of work: WorkAhead, _ store: Store) -> Int {
    min(work.tombstoneBytes, store.mostTombstoneBytes) - spareBytes(store)
  }

  /// Set if values that can't be written have used up the memory.
  func overflow(_ store: Store) -> ReplicaFailure? {
    values.overflow(storeBytes: store.memoryBytes).map { ReplicaFailure(cause: $0) }
  }

  /// Whether the resident bytes have reached their share of the budget.
  func isFull(_ store: Store) -> Bool { residentBytes(store) >= budget.residentBytes }

  /// Whether the resident bytes are at least 90% of their share, in which case an alarm stays raised.
  func isTight(_ store: Store) -> Bool { residentBytes(store) >= budget.residentBytes / 10 * 9 }
}

extension ReplicaCore {
  var memoryStatus: MemoryStatus? {
    memory.map { memory in
      MemoryStatus(
        budgetBytes: memory.budget.bytes, residentBytes: memory.residentBytes(store),
        residentLimitBytes: memory.budget.residentBytes, externalBytes: store.externalBytes,
        fileBytes: memory.values.fileBytes, fileReads: memory.values.fileReads, spilledBytes: store.spilledBytes,
        tombstoneRoomBytes: memory.tombstoneRoom(store))
    }
  }

  /// What the log says when this member raises NOSPACE.
  var noSpaceWarning: ReplicaWarning {
    let remedy = "writes are refused until keys are deleted and the history compacted"
    guard let memory, memory.isFull(store) else {
      return ReplicaWarning(
        "the database has reached the quota of {quota} bytes: \(remedy)", ["quota": settings.quotaBytes ?? 0])
    }
    return ReplicaWarning(
      "keys, versions and the values that can't leave memory take {bytes} bytes and fill their share of "
        + "the memory budget of {budget}: \(remedy), or the member is restarted with more memory",
      ["bytes": memory.residentBytes(store), "budget": memory.budget.bytes])
  }

  /// The last step of maintenance.
  mutating func evictValues() {
    guard let memory else { return }
    if memory.isEvictionDue {
      store.evictValues(budget: ReplicaLimits.maintenanceRecordsPerSlice)
      // The next view lets go of the old records.
      hasApplied = true
      maintenanceDue = true
    }
    // Values that can't be written would stay in memory anyway.
    memory.isEvictionDue = memory.retry == nil && store.wantsEviction
    if memory.isEvictionDue { maintenanceDue = true }
  }

  /// Keeps track of the disk's free space while a deletion could need it.
  mutating func measureSpillRoom() {
    guard let memory, let due = memory.nextMeasurement, now >= due, store.mostTombstoneBytes > memory.spareBytes(store)
    else { return }
    memory.nextMeasurement = nil
    effects.background.append(.measureSpillRoom)
  }

  mutating func spillRoomMeasured(_ bytes: Int) {
    memory?.spillRoom = bytes
    memory?.nextMeasurement = now.advanced(by: MemoryState.retryInterval)
    statusChanged = true
  }

  /// Readers on other threads change the status without the core's knowledge.
  mutating func noteFileReads() {
    guard let memory, memory.fileReads != memory.values.fileReads else { return }
    memory.fileReads = memory.values.fileReads
    statusChanged = true
  }

  /// Ends every turn: starts work on the value files, or stops the member if a value is lost.
  @inline(__always)
  mutating func checkValues() {
    if let memory, memory.values.needsAttention || memory.startFailure != nil { attend(to: memory) }
  }

  private mutating func attend(to memory: MemoryState) {
    var loss = memory.values.loss.map {
      ReplicaFailure("a value could not be read: \($0); the next start writes the value files again").caused(by: $0)
    }
    if let failure = memory.startFailure.take() ?? loss.take() {
      // This turn may have applied only part of a command, so its effects must be discarded.
      effects = Effects()
      return fail(failure)
    }
    if failure == nil, let overflow = memory.overflow(store) { return fail(overflow) }
    guard failure == nil, !memory.isMaintaining, now >= memory.retry ?? .origin else { return }
    memory.isMaintaining = true
    effects.background.append(.maintainValues(memory.values))
  }

  mutating func valuesMaintained(failure: PersistenceError?) {
    guard let memory else { return }
    memory.isMaintaining = false
    statusChanged = true
    if let failure, memory.retry == nil {
      effects.warnings.append(
        ReplicaWarning("values can't be written to their files, and stay in memory: {error}", ["error": "\(failure)"]))
    } else if failure == nil, memory.retry != nil {
      effects.warnings.append("values are written to their files again")
    }
    memory.retry = failure.map { _ in now.advanced(by: MemoryState.retryInterval) }
  }

  /// Takes over the budget, and applies the entries that the start left on disk. Blocks. The last step of `init`.
  mutating func start(within budgeted: MemberMemory, replaying replay: LogReplay?) {
    let memory = MemoryState(budgeted)
    self.memory = memory
    snapshots.mostEntries = memory.budget.logEntries
    proposals.byteLimit = min(proposals.byteLimit, memory.budget.proposalBytes)
    pace.turnBytes = memory.budget.turnBytes
    pace.pauseBytes = memory.budget.residentBytes / 2 + memory.budget.overflowBytes / 2
    pace.backlogPauseBytes = memory.budget.residentBytes
    guard let replay else { return }
    let last = min(replay.through, raft.commit)
    raft.replayFromDisk(through: last)
    while raft.applied < last, failure == nil, !memory.values.hasLostValue {
      do {
        let entries = try wal.read(
          from: raft.applied.next, through: last, maxBytes: memory.budget.startLogBytes, on: replay.fileSystem)
        for entry in entries where failure == nil {
          if entry.kind == .normal, let work = store.work(of: entry.payload, above: settings.deletionsPerTurn),
            memory.spillBytes(of: work, store) > budgeted.spillRoom()
          {
            fail(ReplicaFailure(LongEntry.noRoom))
            break
          }
          apply(entry)
          if store.isReleaseDue(afterGrowth: pace.turnBytes) { releaseMemory() }
        }
      } catch {
        fail(ReplicaFailure("the log could not be read", cause: error))
      }
      releaseMemory()
      if failure == nil, let overflow = memory.overflow(store) { fail(overflow) }
    }
    // No watcher waits for these events.
    watches = WatchTable()
    memory.startFailure = failure.take()
  }

  /// Frees what was compacted or evicted, as the member did when it first applied these entries.
  private mutating func releaseMemory() {
    store.releaseMemory(inSlicesOf: ReplicaLimits.maintenanceRecordsPerSlice) { view = $0 }
  }
}
