import EtcdWire
import Primitives

/// One state of the store: four trees and two revisions. Copying it is copying a few words.
///
/// The writer has one that it changes; every view has one that stays what it is. Reading is the same
/// for both, and lies in this type's extensions. A root owns nothing: a reader keeps its
/// `StoreView` alive while it reads.
struct Root {
  /// The newest record of each key that exists, by key. In a view it may be newer than the view, and leads to the one
  /// shown: `Record.version(at:)`.
  var live = Tree(order: .key)
  /// A tombstone for each time that a key was deleted, by key and mod revision.
  var tombstones = Tree(order: .version)
  /// The records of all events that have not been compacted, by mod revision.
  var events = Tree(order: .event)
  /// Lease entries, by id.
  var leases = Tree(order: .lease)

  /// The revision of the newest transaction; 1 for a new store.
  var revision: Int64 = 1
  /// The lowest revision that can be read; -1 before the first compaction.
  ///
  /// What lies below may still be in the trees: compaction is logical at once and physical in
  /// slices.
  var compactRevision: Int64 = -1
  /// What `compactRevision` was before, where this member has seen it change: no part of the state.
  var formerCompactRevision: Int64?
  /// Where the values of external records are; `Arena` keeps it alive. No part of the state.
  var memory: Unmanaged<StoreMemory>?
  /// The state leaves less memory for responses. No part of the state.
  var isMemoryTight: Bool = false
  /// See ``Store/unloaded()``.
  var isUnloaded: Bool = false
}

extension Root {
  /// Whether two roots are the very same state: the same nodes, not only equal contents.
  func isSame(as other: Root) -> Bool {
    live.root == other.live.root && tombstones.root == other.tombstones.root
      && events.root == other.events.root && leases.root == other.leases.root
      && revision == other.revision && compactRevision == other.compactRevision
  }

  /// The newest record of a key that exists; in a view perhaps a newer one than it shows.
  @inline(__always)
  func liveRecord(_ key: UnsafeRawBufferPointer) -> Record? {
    live.find(TreeKey(key)).map { Record(address: $0) }
  }

  /// The record that a revision shows for a key.
  func record(_ key: UnsafeRawBufferPointer, at revision: Int64) -> Record? {
    liveRecord(key)?.version(at: revision) ?? deletedRecord(key, at: revision)
  }

  /// The record that a revision shows for a key which was deleted later.
  func deletedRecord(_ key: UnsafeRawBufferPointer, at revision: Int64) -> Record? {
    guard let tombstone = tombstone(of: key, from: revision &+ 1) else { return nil }
    return tombstone.version(at: revision)
  }

  /// The first deletion of a key at or above a revision.
  func tombstone(of key: UnsafeRawBufferPointer, from revision: Int64) -> Record? {
    if tombstones.isEmpty { return nil }
    guard let record = tombstones.seek(TreeKey(key, revision: revision)).record, record.key.hasSameBytes(as: key) else {
      return nil
    }
    return record
  }

  /// The lease entry with an id.
  func lease(_ id: Int64) -> LeaseEntry? {
    leases.find(TreeKey(word: LeaseEntry.word(of: id))).map { LeaseEntry(address: $0) }
  }

  /// The first event at or above a revision.
  func events(from revision: Int64) -> TreeCursor {
    events.seek(TreeKey(word: UInt64(bitPattern: max(revision, 0))))
  }
}
