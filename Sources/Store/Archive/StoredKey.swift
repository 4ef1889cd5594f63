import EtcdWire
import MVCC
import Primitives

/// A key as a past state or change has it.
public struct StoredKey: Sendable {
  public let key: String
  /// Nil for a deletion.
  public let value: [UInt8]?
  public let revision: Int64

  public init(key: String, value: [UInt8]?, revision: Int64) {
    (self.key, self.value, self.revision) = (key, value, revision)
  }
}

/// The keys that begin with a text.
public struct KeyPrefix: Sendable {
  private static let pageKeys: Int64 = 64

  public let start: [UInt8]
  public let end: [UInt8]
  private let range: WatchRange

  /// - Parameter text: not empty. No byte of UTF-8 is 255, so raising the last one gives the end of the range.
  public init(_ text: String) {
    start = Array(text.utf8)
    end = start.dropLast() + [start[start.count - 1] + 1]
    range = WatchRange(key: start, rangeEnd: end)
  }

  /// The live keys that `isWanted` picks, in their order.
  public func keys(in view: StoreView, where isWanted: (String) -> Bool) throws -> [StoredKey] {
    var found: [StoredKey] = []
    try forEach(in: view, where: isWanted) { found.append($0) }
    return found
  }

  /// Calls `body` with each live key that `isWanted` picks. With `keysOnly`, the values are empty.
  public func forEach(
    in view: StoreView, keysOnly: Bool = false, where isWanted: (String) -> Bool = { _ in true },
    _ body: (StoredKey) throws -> Void
  ) throws {
    var next: [UInt8]? = start
    while let from = next.take() {
      var bytes: [UInt8] = []
      try from.withUnsafeBytes { from in
        try end.withUnsafeBytes { end in
          var request: RangeRequest = RangeRequest()
          (request.key, request.rangeEnd, request.limit) = (from, end, Self.pageKeys)
          request.keysOnly = keysOnly
          _ = try view.range(request, into: &bytes)
        }
      }
      try bytes.withUnsafeBytes { bytes in
        let page: RangeResponse = try RangeResponse(bytes)
        for record in page.keyValues {
          if page.more { next = Array(record.key) + [0] }
          let key: String = String(decoding: record.key, as: UTF8.self)
          if isWanted(key) { try body(StoredKey(key: key, value: Array(record.value), revision: record.modRevision)) }
        }
      }
    }
  }

  /// The changes to these keys since a revision, oldest first.
  public func changes(in view: StoreView, after revision: Revision) throws -> [StoredKey] {
    let run: EventRun = try view.events(
      from: max(revision.next, view.compactRevision), through: view.revision, in: range, filter: [],
      wantsPrevious: false, byteLimit: 1 << 40, eventLimit: 1 << 40)
    return try run.bytes.withUnsafeBytes { bytes in
      try WatchResponse(bytes).events.compactMap { event in
        event.keyValue.map { record in
          StoredKey(
            key: String(decoding: record.key, as: UTF8.self), value: event.kind == .delete ? nil : Array(record.value),
            revision: record.modRevision)
        }
      }
    }
  }
}
