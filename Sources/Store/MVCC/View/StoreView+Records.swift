import Primitives

/// A record with its place in the store's history, as etcd numbers them.
///
/// Borrowed from a view: valid only while the body runs that it is handed to.
public struct NumberedRecord {
  public var revision: Int64
  /// The record's place among those of its revision, from zero on.
  public var position: Int64
  /// Whether it marks a deletion.
  public var isTombstone: Bool
  /// The `mvccpb.KeyValue`; of a deletion key and mod revision only.
  public var encoded: UnsafeRawBufferPointer
}

extension StoreView {
  /// Hands out every record that the logical state consists of, the oldest first: for each key what the compact
  /// revision shows of it, then every event from there on. O(records), and O(n log n) in the keys that were last
  /// changed before the compact revision.
  ///
  /// These are all records only if ``checkValues()`` says so afterwards.
  public func forEachRecord(_ body: (NumberedRecord) throws -> Void) rethrows {
    defer { withExtendedLifetime(published) {} }
    var numbering = Numbering(root)
    var records = LogicalRecords(root)
    // These come in the order of their keys.
    var base: [(revision: Int64, record: Record)] = []
    while let (record, part) = records.next() {
      if part == .base {
        base.append((record.modRevision, record))
        continue
      }
      try numbering.handOut(&base, body)
      try numbering.handOut(record, body)
    }
    try numbering.handOut(&base, body)
  }

  private struct Numbering {
    private var revision: Int64 = 0
    private var position: Int64 = 0
    private let root: Root

    init(_ root: Root) { self.root = root }

    mutating func handOut(
      _ base: inout [(revision: Int64, record: Record)], _ body: (NumberedRecord) throws -> Void
    ) rethrows {
      if base.isEmpty { return }
      base.sort { $0.revision < $1.revision }
      for (_, record) in base { try handOut(record, body) }
      base = []
    }

    mutating func handOut(_ record: Record, _ body: (NumberedRecord) throws -> Void) rethrows {
      position = record.modRevision == revision ? position + 1 : 0
      revision = record.modRevision
      var numbered = NumberedRecord(
        revision: revision, position: position, isTombstone: record.isTombstone,
        encoded: record.encoded(keysOnly: record.isExternal))
      guard record.isExternal else { return try body(numbered) }
      try (try? root.loadEncoding(of: record))?.withUnsafeBytes { encoding in
        numbered.encoded = encoding
        try body(numbered)
      }
    }
  }
}
