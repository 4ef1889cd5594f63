import MVCC
import Primitives
import Raft

// Applying a backlog within the memory budget
// ===========================================
//
// The problem. A member that catches up gets hours of log in seconds. Its leader had time to free each compaction's
// records before the next writes came. Freeing also takes several turns, since readers must first get a newer view.
//
// The design. Applying never outruns freeing:
//
// - A turn ends once the state has grown by `MemoryBudget.turnBytes`.
// - A turn's slice of compaction is several times as large as what the turn has added.
// - Beyond the size for NOSPACE, no entry of a backlog is applied while memory can still be freed. The room up to the
//   overflow must hold one more entry, and the tree nodes that a compaction copies while a snapshot shares them.
// - A member that keeps up with its cluster pauses only halfway between the two. It raises NOSPACE long before, so its
//   writes don't wait for a compaction.
//
// Meanwhile Raft delays its acknowledgements, so the entries wait on the leader's disk. A start and a restore have no
// readers, and simply free everything between two entries: see `Store.isReleaseDue`.

extension ReplicaCore {
  /// Whether the next committed entry has to wait for a later turn.
  @inline(__always)
  mutating func pausesForMemory() -> Bool {
    guard mustFreeFirst() || store.growthSincePublish > pace.turnBytes else { return false }
    return beginPause()
  }

  /// This is mutating because a non-mutating method would copy this large struct.
  @inline(__always)
  private mutating func mustFreeFirst() -> Bool {
    store.memoryBytes > (raft.leaderCommit > raft.applied.next ? pace.backlogPauseBytes : pace.pauseBytes)
  }

  private mutating func beginPause() -> Bool {
    guard longEntry == nil else { return false }
    let canFree: Bool = store.hasMemoryToFree || isEvictingForRoom
    if canFree || (hasApplied && store.growthSincePublish > pace.turnBytes) {
      maintenanceDue = true
      return true
    }
    // A snapshot or a reader still holds what was compacted. `ReplicaLimits.compactionWait` bounds this wait.
    let isShort: Bool = mustFreeFirst()
    pace.waitsForReaders = role != .leader && compactionDeadline != nil && isShort
    return pace.waitsForReaders
  }

  /// Whether memory is full, and values are on their way out of it.
  var isEvictingForRoom: Bool {
    guard let memory else { return false }
    return memory.retry == nil && memory.isFull(store) && store.wantsEviction
  }
}

/// When a member interrupts applying to free memory.
struct ApplyPace {
  var turnBytes: Int = ReplicaLimits.growthBytesPerTurn
  /// Above this size of the state, freeing comes first.
  var pauseBytes: Int = .max
  /// The same bound while the leader has committed more than the next entry.
  var backlogPauseBytes: Int = .max
  /// The postponed entry waits for a tick, so the next turn need not follow at once.
  var waitsForReaders: Bool = false
}
