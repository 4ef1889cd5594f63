import EtcdWire
import Primitives

// What `StoreRestorer` does to the store it builds: the effects of commands without their checks
// and without the state hash, which comes with the snapshot.

extension Store {
  func restoreLease(id: Int64, granted: Int64, remaining: Int64) {
    let word = LeaseEntry.word(of: id)
    let entry = arena.makeLease(id: id, granted: granted, remaining: remaining)
    var cursor = root.leases.descend(to: TreeKey(word: word)).0
    root.leases.insert(at: &cursor, entry.address, key: TreeKey(word: word), arena)
  }

  func restoreRecord(_ keyValue: KeyValue, isEvent: Bool) {
    var (cursor, exists) = root.live.descend(to: TreeKey(keyValue.key))
    restoreRecord(keyValue, isEvent: isEvent, over: exists ? cursor.record : nil, at: &cursor)
  }

  @inline(__always)
  func restoreRecord(_ keyValue: KeyValue, isEvent: Bool, over previous: Record?, at cursor: inout TreeCursor) {
    let whole = Record.make(
      key: keyValue.key, createRevision: keyValue.createRevision,
      modRevision: keyValue.modRevision, version: keyValue.version, lease: keyValue.lease,
      value: keyValue.value,
      links: previous.flatMap { supersede($0, at: keyValue.modRevision, version: keyValue.version) })
    let record = arena.place(whole)
    makeLive(record, lease: keyValue.lease, &cursor, previous, previous?.numbers ?? Record.Numbers())
    if isEvent { appendEvent(record) }
  }

  func restoreTombstone(_ key: UnsafeRawBufferPointer, modRevision: Int64) {
    var (cursor, exists) = root.live.descend(to: TreeKey(key))
    var links: Record.Links?
    if exists, let existing = cursor.record {
      let numbers = existing.numbers
      if numbers.lease != 0 { detach(existing, from: numbers.lease) }
      links = supersede(existing, at: modRevision, version: numbers.version &+ 1)
      root.live.remove(at: &cursor, arena)
    }
    bury(Record.makeTombstone(key: key, modRevision: modRevision, links: links))
  }
}
