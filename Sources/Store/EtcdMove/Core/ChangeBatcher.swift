import MVCC

/// Collects etcd's records into commands of whole revisions. A revision is never split: a view would show half of it.
struct ChangeBatcher {
  /// The revision that the store has once all commands taken so far are applied.
  private(set) var taken: Int64
  private var records: [UInt8] = []
  /// The revision of the newest record. More records with this revision may still arrive.
  private(set) var newest: Int64
  /// The newest revision that is complete, and where its records end.
  private var complete: (revision: Int64, bytes: Int)

  init(after revision: Int64) {
    taken = revision
    newest = revision
    complete = (revision, 0)
  }

  /// Bytes that `take` would return.
  var completeBytes: Int { complete.bytes }

  /// - Throws: `MoveFailure` for a revision that no command can hold.
  mutating func add(_ keyValue: [UInt8], revision: Int64, isDeletion: Bool) throws {
    if revision > newest { close(through: newest) }
    newest = revision
    MoveCommand.Changes.appendRecord(keyValue, revision: revision, isDeletion: isDeletion, to: &records)
    let limit = MoveCommand.partBytes * MoveCommand.mostParts
    guard records.count - complete.bytes < limit else {
      throw MoveFailure(
        "etcd's revision \(revision) changes more than \(limit >> 20) MiB: compact etcd past that revision")
    }
  }

  /// Marks all revisions up to and including `revision` as complete.
  mutating func close(through revision: Int64) {
    newest = revision
    complete = (revision, records.count)
  }

  /// The complete revisions that were not taken yet; nil if there is none.
  mutating func take(isCompacted: Bool) -> MoveCommand? {
    guard complete.revision > taken else { return nil }
    let changes = MoveCommand.Changes(
      after: taken, through: complete.revision, isCompacted: isCompacted, records: Array(records[..<complete.bytes]))
    records.removeFirst(complete.bytes)
    complete.bytes = 0
    taken = complete.revision
    return .changes(changes)
  }
}
