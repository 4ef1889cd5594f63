import Bolt
import EtcdWire

/// The records of etcd's database one by one, oldest first, for a reader that can't hold them all.
public struct EtcdRecords {
  public struct Record {
    public var revision: Int64
    public var isDeletion: Bool
    public var key: [UInt8]
    /// The `mvccpb.KeyValue`.
    public var encoded: [UInt8]
  }

  private var entries: BoltCursor

  init(_ bucket: BoltBucket) { entries = bucket.entries() }

  /// - Throws: `BoltError`, `EtcdBackendError`, and what reading the file throws.
  public mutating func next() throws -> Record? {
    while let entry = try entries.next() {
      let position = try RecordKey(of: entry)
      if position.isRaise(entry) { continue }
      var key: [UInt8] = []
      try withRecord(entry.value, position) { key = Array($0.key) }
      return Record(revision: position.main, isDeletion: position.isTombstone, key: key, encoded: Array(entry.value))
    }
    return nil
  }
}
