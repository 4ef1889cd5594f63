import EtcdWire
import Primitives

/// What a deletion has removed.
struct DeletedKeys {
  var count: Int = 0
  /// The records for `prev_kv` in the order of keys, as far as a response can hold them. Valid until the next maintenance.
  var previous: [Record] = []
  /// The bytes that the previous records of all deleted keys would take in a response.
  var previousBytes: Int = 0

  var isEmpty: Bool { count == 0 }
}

extension Store {
  /// Keys of a range that are looked up at a time: deleting one invalidates the cursor.
  private static let keysPerLookup: Int = 1_024

  func deleteRange(_ range: KeyRange, at revision: Int64, wantsPrevious: Bool) -> DeletedKeys {
    counts.deletions &+= 1
    var deleted: DeletedKeys = DeletedKeys()
    func remove(_ record: Record) {
      let lease: Int64 = record.lease
      if lease != 0 { detach(record, from: lease) }
      delete(record, at: revision)
      deleted.count += 1
      guard wantsPrevious else { return }
      deleted.previousBytes += record.encodedSize + 11
      if deleted.previousBytes <= responseLimit { deleted.previous.append(record) }
    }
    if range.isSingleKey {
      if let record = root.liveRecord(range.key) { remove(record) }
      return deleted
    }
    let count: Int = root.count(range)
    while deleted.count < count {
      var cursor: TreeCursor = root.live.seek(TreeKey(range.key))
      let records: [Record] = (0..<min(count - deleted.count, Self.keysPerLookup)).map { _ in
        guard let record = cursor.record else { invariantFailure("a range has fewer keys than were counted") }
        cursor.advance()
        return record
      }
      for record in records { remove(record) }
    }
    return deleted
  }

  func appendDeleteRange(_ deleted: DeletedKeys, to output: inout [UInt8]) throws(ApplyError) {
    DeleteRangeResponse.append(deleted: Int64(deleted.count), to: &output)
    guard deleted.previousBytes > 0 else { return }
    let size: Int = deleted.previousBytes + 16
    if output.count + size > responseLimit { throw .responseTooLarge }
    output.reserve(size)
    for record in deleted.previous {
      try root.withEncoding(of: record) { DeleteRangeResponse.append(encodedPrevious: $0, to: &output) }
    }
  }

  /// Deletes the key of a live record that is attached to no lease any more.
  func delete(_ record: Record, at revision: Int64) {
    var (cursor, exists) = root.live.descend(to: TreeKey(record.key))
    invariant(exists, "a record to delete isn't live")
    let tombstone = Record.makeTombstone(
      key: record.key, modRevision: revision,
      links: supersede(record, at: revision, version: record.numbers.version &+ 1))
    root.live.remove(at: &cursor, arena)
    mix(.delete, tombstone)
    bury(tombstone)
  }

  /// Inserts a new tombstone, or a spilled copy of it, into the tombstone and event trees.
  func bury(_ made: Record) {
    let tombstone: Record = arena.makeSpilledCopy(of: made) ?? made
    if tombstone == made { arena.adopt(made) } else { made.deallocate() }
    arena.spillsNodes = tombstone != made
    defer { arena.spillsNodes = false }
    // Insert after the key's other tombstones of the same revision, to keep them in order of creation.
    let place = TreeKey(tombstone.key, revision: tombstone.modRevision &+ 1)
    var cursor = root.tombstones.descend(to: place).0
    root.tombstones.insert(
      at: &cursor, tombstone.address, key: TreeKey(tombstone.key, revision: tombstone.modRevision), arena)
    appendEvent(tombstone)
  }
}
