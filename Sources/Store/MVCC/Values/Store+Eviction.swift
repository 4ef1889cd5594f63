import Primitives

// Evicting values
// ===============
//
// The problem. Values that were written while the store was small are stored inline in their records. As keys and
// versions accumulate, they need that memory. But a record can't shrink, and later versions point to it.
//
// The design. A key's whole chain of versions is replaced by external copies, oldest first, in all trees. That is a
// change like any other: nodes are copied, the old records are retired, and views keep what they show. Nothing that is
// replicated changes. A round first takes the keys that have old versions, in the order of their last change, and then all
// others. It goes on only as far as the store is above its share of memory.
//
// What is left out: a chain that is too long for one slice stays until a compaction has shortened it.

/// Where a store's round of eviction stands.
struct Eviction {
  enum Place {
    /// At the event with this rank. A compaction moves the ranks, and the round begins again.
    case history(rank: Int)
    case live(from: [UInt8])
    case end
  }

  /// The limits for one slice and for the longest chain. They keep the writer busy for a few milliseconds.
  static let sliceBytes: Int = 1 << 20
  static let chainBytes: Int = 16 << 20
  static let chainVersions: Int = 8_192

  var place: Place = .end
  /// The store's compact revision when the round began.
  var compactRevision: Int64 = -1
  /// Whether the round skipped a chain that was too long. It is retried after the next compaction.
  var hasSkipped: Bool = false
  /// Memory of evicted records that views from before `epoch` may still hold.
  var retiredBytes: Int = 0
  var epoch: UInt64 = 0
  /// The newest revision with a transient record. Such a record points into its key's chain from outside.
  var transientRevision: Int64 = -2
}

extension Store {
  /// Whether `evictValues` has something to do now.
  public var wantsEviction: Bool {
    guard let share = arena.memory?.inlineBytes else { return false }
    // While a long-running reader holds an old view, eviction would free nothing, and the quota would count the values
    // twice.
    let retired = arena.oldestViewEpoch < eviction.epoch ? eviction.retiredBytes : 0
    guard arena.allocatedBytes - retired > share + share / 8, retired <= min(share / 8, Eviction.chainBytes),
      eviction.transientRevision < root.compactRevision, isCompactionFinished
    else { return false }
    guard case .end = eviction.place else { return true }
    return arena.hasNewInlineValues || eviction.hasSkipped && eviction.compactRevision != root.compactRevision
  }

  /// Moves a slice of values out of their records. May wait for the disk. Their memory is freed as after a compaction.
  ///
  /// - Parameter budget: about how many records to look at.
  public func evictValues(budget: Int) {
    guard wantsEviction else { return }
    if arena.oldestViewEpoch >= eviction.epoch { eviction.retiredBytes = 0 }
    switch eviction.place {
    case .live: break
    case .history where eviction.compactRevision == root.compactRevision: break
    case .history, .end:
      (eviction.place, eviction.compactRevision) = (.history(rank: 0), root.compactRevision)
      (eviction.hasSkipped, arena.hasNewInlineValues) = (false, false)
    }
    var left = budget
    let limit = eviction.retiredBytes + Eviction.sliceBytes
    while left > 0, eviction.retiredBytes < limit, let looked = evictNext() { left -= looked }
  }

  /// - Returns: how many records it has looked at; nil at the end of the round.
  private func evictNext() -> Int? {
    switch eviction.place {
    case .history(let rank):
      guard rank < root.events.count, let event = root.events.element(atRank: rank).record else {
        eviction.place = .live(from: [0])
        return 1
      }
      eviction.place = .history(rank: rank + 1)
      guard event.links != nil, event.isTombstone || root.liveRecord(event.key) == event else { return 1 }
      return evictChain(endingWith: event, rank: rank)
    case .live(let key):
      guard let record = key.withUnsafeBytes({ root.live.seek(TreeKey($0)).record }) else {
        eviction.place = .end
        return nil
      }
      eviction.place = .live(from: Array(record.key) + [0])
      return evictChain(endingWith: record, rank: nil)
    case .end: return nil
    }
  }

  /// - Parameter rank: the rank of `newest` among the events, if known. It saves a search, since a deletion may create
  ///   a million events in one revision.
  private func evictChain(endingWith newest: Record, rank: Int?) -> Int {
    var chain = [newest]
    while let last = chain.last, chain.count <= Eviction.chainVersions, last.modRevision > root.compactRevision,
      let previous = last.links?.previous
    {
      chain.append(previous)
    }
    let bytes = chain.reduce(0) { $0 + $1.allocatedSize }
    guard chain.count <= Eviction.chainVersions, bytes <= Eviction.chainBytes || chain.count == 1 else {
      eviction.hasSkipped = true
      return chain.count
    }
    guard chain.contains(where: arena.isEvictable) else { return chain.count }

    var previous: Record?
    for record in chain.reversed() {
      let copy = arena.makeSmallCopy(of: record)
      if let previous {
        let version = previous.numbers.version &+ 1
        copy.setLinks(previous.linksOfSuccessor(version: version, compactRevision: root.compactRevision))
      }
      if record.modRevision >= root.compactRevision {
        let known = record == newest ? rank.map(root.events.element(atRank:)) : nil
        let start = known ?? root.events(from: record.modRevision)
        root.events.exchange(record, for: copy, from: start, arena)
      }
      if record == newest { exchangeNewest(record, for: copy) }
      previous = copy
    }
    for record in chain { arena.retire(record) }
    eviction.retiredBytes += bytes
    eviction.epoch = arena.epoch
    return chain.count
  }

  private func exchangeNewest(_ record: Record, for copy: Record) {
    if record.isTombstone {
      let start = root.tombstones.seek(TreeKey(record.key, revision: record.modRevision))
      return root.tombstones.exchange(record, for: copy, from: start, arena)
    }
    let key = TreeKey(record.key)
    let start = root.live.seek(key)
    root.live.exchange(record, for: copy, from: start, arena)
    changeLease(record.lease) { lease in
      var keys = lease.keys
      keys.exchange(record, for: copy, from: keys.seek(key), arena)
      lease.keys = keys
    }
  }
}
