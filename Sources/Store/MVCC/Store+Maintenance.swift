import EtcdWire
import Primitives

// Compaction
// ==========
//
// `compact(r)` makes everything below revision r unreadable at once, by raising a number. What
// became unreadable is then removed in slices, between the batches of the log, by walking through
// the events from the oldest on. What an event at a revision e <= r superseded can go: each superseded record
// hangs on one event (`Record.Links`), so nothing is searched, scanned in vain, or looked at twice.
//
// What an event below r itself is good for ends there too: its entry in the events tree goes, and
// with it the record, if it is a tombstone or was superseded within its own transaction. Any other
// record is still live, or hangs on the later event that superseded it.
//
// Events at r itself stay, for watchers may start there, so the walk goes over them but leaves
// them; the next compaction removes them.
//
// The walk ends at the newest published view: the events of a batch are read from the view that is
// published after it, and must still be there.

extension Store {
  /// Makes revisions below `revision` unreadable.
  func compact(_ revision: Int64) throws(ApplyError) {
    if revision <= root.compactRevision { throw .compacted }
    if revision > root.revision { throw .futureRevision }
    root.formerCompactRevision = root.compactRevision
    root.compactRevision = revision
    mix(.compact, UInt64(bitPattern: revision))
  }

  /// Whether there is nothing left to remove for the last compaction.
  public var isCompactionFinished: Bool {
    if root.compactRevision < 0 { return true }
    guard let first = root.events.first().record, first.modRevision <= root.compactRevision else { return true }
    return first.modRevision == root.compactRevision
      && passedEvents >= root.events.rank(TreeKey(word: compactionEnd))
  }

  /// Whether what compaction has removed is freed too: no view shows it any more.
  public var isCompactionFreed: Bool { arena.oldestViewEpoch >= compactionEpoch && arena.droppedCount == 0 }

  /// Whether compaction has removed something since the last `publish`, which it takes to free that.
  public var hasUnpublishedCompaction: Bool { compactionEpoch == arena.epoch }

  /// Whether maintenance and publishing have work left that waits for no reader.
  public var hasMemoryToFree: Bool { !isCompactionFinished || hasUnpublishedCompaction || arena.droppedCount > 0 }

  /// The bytes by which `memoryBytes` has grown since the last `publish`.
  public var growthSincePublish: Int { memoryBytes &- bytesAtPublish }

  /// The budget with which `runMaintenance` outpaces the events since the last call.
  public func takeOwedMaintenance() -> Int {
    min(exchange(&newEvents, with: 0) &* Limits.owedMaintenance.perEvent, Limits.owedMaintenance.most)
  }

  /// Whether a replay should call `releaseMemory` before its next entry.
  public func isReleaseDue(afterGrowth bytes: Int) -> Bool { growthSincePublish > bytes || !isCompactionFinished }

  /// Frees all that was compacted, and moves values out of memory as far as the budget demands. Blocks.
  ///
  /// - Parameter replaceView: gets each new view. An older one that the caller keeps would hold the memory.
  public func releaseMemory(inSlicesOf budget: Int, replaceView: (StoreView) -> Void = { _ in }) {
    repeat {
      evictValues(budget: budget)
      replaceView(publish())
    } while runMaintenance(budget: budget) || hasUnpublishedCompaction || wantsEviction
  }

  private var compactionEnd: UInt64 { UInt64(bitPattern: root.compactRevision &+ 1) }

  /// Does a slice of physical compaction and of freeing.
  ///
  /// - Parameter budget: about how many records to look at; a thousand take less than a
  ///   millisecond.
  /// - Returns: whether something is left that can be done now.
  @discardableResult
  public func runMaintenance(budget: Int) -> Bool {
    dropUnusedViews()
    let isCompacting = compactSlice(budget: budget)
    let freed = arena.reclaim(budget: budget)
    return isCompacting || (freed > 0 && arena.droppedCount > 0)
  }

  private func compactSlice(budget: Int) -> Bool {
    let target = root.compactRevision
    if target < 0 { return false }
    let end = min(target, publishedRevision)

    var left = budget
    defer { if left < budget { compactionEpoch = arena.epoch } }
    var cursor = root.events.first()
    // Events below the target: each is the tree's first when it is looked at.
    while left > 0, let record = cursor.record, record.modRevision < target,
      record.modRevision <= end
    {
      if passedEvents > 0 { countPassed(record, -1) } else { removeVersion(before: record) }
      root.events.remove(at: &cursor, arena)
      if record.isTombstone { removeTombstone(record) }
      if record.isTombstone || record.isTransient { arena.retire(record) }
      left -= 1
      cursor = root.events.first()
    }
    guard left > 0, let first = cursor.record else { return cursor.record != nil }
    guard first.modRevision == target, target <= end else { return false }

    // Events at the target stay; only what they superseded goes.
    cursor = root.events.element(atRank: passedEvents)
    while left > 0, let record = cursor.record, record.modRevision == target {
      removeVersion(before: record)
      countPassed(record, 1)
      left -= 1
      cursor.advance()
    }
    return cursor.record?.modRevision == target
  }

  private func countPassed(_ event: Record, _ change: Int) {
    passedEvents += change
    if event.isTombstone { passedTombstoneBytes += change * (event.allocatedSize + 2 * Node.leafSize / Node.capacity) }
  }

  /// Gives the memory of what an event superseded back.
  private func removeVersion(before event: Record) {
    // What it superseded hangs on the later event of its transaction, too.
    guard !event.isTransient, let previous = event.links?.previous else { return }
    arena.retire(previous)
  }

  private func removeTombstone(_ tombstone: Record) {
    var cursor = root.tombstones.seek(TreeKey(tombstone.key, revision: tombstone.modRevision))
    while let candidate = cursor.record, candidate != tombstone { cursor.advance() }
    invariant(cursor.record == tombstone, "a tombstone that its tree doesn't know")
    root.tombstones.remove(at: &cursor, arena)
  }
}
