import CProcessor
import EtcdWire
import Primitives

/// What a deletion has removed.
struct DeletedKeys {
  var count: Int = 0
  /// The records for `prev_kv` in the order of keys. Valid until the next maintenance.
  var previous: [Record] = []
  /// The bytes that the previous records of all deleted keys would take in a response.
  var previousBytes: Int = 0

  var isEmpty: Bool { count == 0 }
}

extension Store {
  func deleteRange(_ range: KeyRange, at revision: Int64, wantsPrevious: Bool) -> DeletedKeys {
    counts.deletions &+= 1
    var deleted: DeletedKeys = DeletedKeys()
    func note(_ record: Record) {
      let lease: Int64 = record.lease
      if lease != 0 { detach(record, from: lease) }
      deleted.count += 1
      guard wantsPrevious else { return }
      deleted.previousBytes += record.encodedSize + 11
      deleted.previous.append(record)
    }
    if range.isSingleKey {
      guard let record = root.liveRecord(range.key) else { return deleted }
      note(record)
      delete(record, at: revision)
      return deleted
    }
    // A range is deleted leaf by leaf, because searching three trees for each key would take most of the time.
    let count: Int = root.count(range)
    var tombstones: [Record] = []
    while deleted.count < count {
      var cursor: TreeCursor = root.live.seek(TreeKey(range.key))
      guard let (leaf, places) = cursor.leafRest, !places.isEmpty else {
        invariantFailure("a range has fewer keys than were counted")
      }
      let removed: Range<Int> = places.prefix(count - deleted.count)
      for place in removed { martlet_prefetch(leaf.slots[place], Tree.keyBytes) }
      var isSpilled: Bool = false
      for place in removed {
        let record: Record = Record(address: leaf.slots[place])
        note(record)
        let made: Record = makeTombstone(for: record, at: revision)
        tombstones.append(adopt(tombstone: made))
        isSpilled = tombstones.last != made
      }
      root.live.remove(at: &cursor, count: removed.count, arena)
      bury(run: tombstones, isSpilled: isSpilled)
      tombstones.removeAll(keepingCapacity: true)
    }
    return deleted
  }

  /// Deletes the key of a live record that is attached to no lease any more.
  func delete(_ record: Record, at revision: Int64) {
    var (cursor, exists) = root.live.descend(to: TreeKey(record.key))
    invariant(exists, "a record to delete isn't live")
    let tombstone: Record = makeTombstone(for: record, at: revision)
    root.live.remove(at: &cursor, arena)
    bury(tombstone)
  }

  /// Makes the tombstone that supersedes a live record, and mixes it into the state's hash.
  private func makeTombstone(for record: Record, at revision: Int64) -> Record {
    let tombstone: Record = Record.makeTombstone(
      key: record.key, modRevision: revision,
      links: supersede(record, at: revision, version: record.numbers.version &+ 1))
    mix(.delete, tombstone)
    return tombstone
  }

  /// Gives a new tombstone to the arena, and returns it or its spilled copy.
  private func adopt(tombstone made: Record) -> Record {
    let tombstone: Record = arena.makeSpilledCopy(of: made) ?? made
    if tombstone == made { arena.adopt(made) } else { made.deallocate() }
    return tombstone
  }

  /// Inserts a new tombstone, or a spilled copy of it, into the tombstone and event trees. Unlike a run, it needs no
  /// array, and so no allocation.
  func bury(_ made: Record) {
    let tombstone: Record = adopt(tombstone: made)
    arena.spillsNodes = tombstone != made
    defer { arena.spillsNodes = false }
    var cursor: TreeCursor = place(for: tombstone)
    root.tombstones.insert(
      at: &cursor, tombstone.address, key: TreeKey(tombstone.key, revision: tombstone.modRevision), arena)
    appendEvent(tombstone)
  }

  /// Inserts adopted tombstones of one revision, sorted by key, into the tombstone and event trees.
  private func bury(run: [Record], isSpilled: Bool) {
    arena.spillsNodes = isSpilled
    defer { arena.spillsNodes = false }
    var rest: ArraySlice<Record> = run[...]
    while let first = rest.first {
      var cursor: TreeCursor = place(for: first)
      // The keys of earlier deletions may stand between those of the run.
      var next: TreeCursor = cursor
      next.normalize()
      let adjacent: Int =
        next.record.map { next in 1 + rest.dropFirst().prefix { $0.key.precedes(next.key) }.count } ?? rest.count
      rest.removeFirst(root.tombstones.insert(at: &cursor, run: rest.prefix(adjacent), arena))
    }
    rest = run[...]
    while !rest.isEmpty {
      var cursor: TreeCursor = root.events.pastTheEnd()
      rest.removeFirst(root.events.insert(at: &cursor, run: rest, arena))
    }
  }

  /// The place behind the key's other tombstones of the same revision, which keeps them in order of creation.
  private func place(for tombstone: Record) -> TreeCursor {
    root.tombstones.descend(to: TreeKey(tombstone.key, revision: tombstone.modRevision &+ 1)).0
  }
}
