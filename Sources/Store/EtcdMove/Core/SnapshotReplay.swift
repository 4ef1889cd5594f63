import EtcdProto
import EtcdStorage
import MVCC
import Primitives
import SwiftProtobuf

/// The commands that bring a store from any earlier revision of an etcd to a snapshot of that etcd.
///
/// The first copy, a copy that goes on after a restart, and a copy after etcd has compacted revisions that the store
/// lacks are all the same: the snapshot's records after the store's revision are replayed in their order.
struct SnapshotReplay {
  private var records: EtcdRecords
  private var batcher: ChangeBatcher
  private let start: Int64
  /// etcd's compact revision, until the commands have reached it.
  private var compactRevision: Int64?
  private let batchBytes: Int

  /// O(snapshot) if the store has keys and is behind etcd's compaction; it then holds the snapshot's keys in memory.
  init(_ backend: EtcdBackend, onto view: StoreView, batchBytes: Int = MoveLimits.copiedBytes) throws {
    self.batchBytes = batchBytes
    records = try backend.records()
    start = view.revision.rawValue
    batcher = ChangeBatcher(after: start)
    let compacted = try backend.compactRevision()
    guard compacted > start else { return }
    compactRevision = compacted
    if view.keyCount > 0 { try deleteVanishedKeys(of: view, backend, compacted) }
  }

  /// Deletes the keys that etcd has deleted and then compacted, for which the snapshot has no record. Revisions before
  /// the compaction can't be read, so the store may place these deletions at the first revision that it replays.
  private mutating func deleteVanishedKeys(of view: StoreView, _ backend: EtcdBackend, _ compacted: Int64) throws {
    var known: Set<[UInt8]> = []
    var survey = try backend.records()
    while let record = try survey.next(), record.revision <= compacted { known.insert(record.key) }
    var next: KeyPage.Start? = KeyPage.firstKey
    while let first = next {
      let page = try KeyPage(view, from: first, keysOnly: true)
      for record in page.records where !known.contains(Array(record.key)) {
        let deletion = Mvccpb_KeyValue.with { $0.key = record.key }
        try batcher.add(deletion.serializedBytes(), revision: start + 1, isDeletion: true)
      }
      next = page.next
    }
  }

  /// Nil after the last command.
  mutating func next() throws -> MoveCommand? {
    while let record = try records.next() {
      guard record.revision > start else { continue }
      let endOfCompacted = record.revision > compactRevision ?? .max ? takeCompacted() : nil
      try batcher.add(record.encoded, revision: record.revision, isDeletion: record.isDeletion)
      if let endOfCompacted { return endOfCompacted }
      if batcher.completeBytes >= batchBytes { return batcher.take(isCompacted: compactRevision != nil) }
    }
    if let endOfCompacted = takeCompacted() { return endOfCompacted }
    batcher.close(through: batcher.newest)
    return batcher.take(isCompacted: false)
  }

  private mutating func takeCompacted() -> MoveCommand? {
    guard let revision = compactRevision.take() else { return nil }
    batcher.close(through: revision)
    return batcher.take(isCompacted: true)
  }
}
