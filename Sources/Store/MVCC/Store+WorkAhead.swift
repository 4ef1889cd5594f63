import EtcdWire
import Primitives

/// What applying commands will take, estimated from the state before them. Both branches of a transaction count, and
/// single keys don't: the size of a request bounds those.
public struct WorkAhead: Sendable {
  /// What a tombstone takes beside its key, with its places in two trees.
  public static let tombstoneOverheadBytes: Int = 96
  /// Keys of a range whose lengths stand for those of all.
  private static let samples: Int = 8
  /// Transactions that are nested deeper count as reading every key.
  private static let deepestNesting: Int = 16

  /// Keys that are deleted, read or compared.
  public private(set) var keys: Int = 0
  public private(set) var tombstoneBytes: Int = 0

  /// What can't be read takes nothing, for it does nothing. O(log n) for each range.
  fileprivate mutating func add(_ kind: CommandKind, _ body: UnsafeRawBufferPointer, in root: borrowing Root) {
    switch kind {
    case .deleteRange: try? addRange(body, isDeleted: true, in: root)
    case .txn: try? addTransaction(body, depth: 0, in: root)
    case .leaseRevoke, .leaseExpire:
      for id in CommandBatch.endedLeases(kind, body) {
        if let keys = root.lease(id.rawValue)?.keys { addDeletion(of: 0..<keys.count, in: keys) }
      }
    default: break
    }
  }

  /// Reads the fields by their numbers, since decoding would cost every transaction as much again.
  private mutating func addTransaction(_ body: UnsafeRawBufferPointer, depth: Int, in root: borrowing Root)
    throws(WireError)
  {
    guard depth < Self.deepestNesting else {
      keys += root.live.count
      return
    }
    var transaction: FieldReader = FieldReader(body)
    while try transaction.next() {
      let field: UnsafeRawBufferPointer = try transaction.bytes()
      if transaction.fieldNumber == 1 {
        try addRange(field, fields: (key: 3, end: 64), isDeleted: false, in: root)
        continue
      }
      var operation: FieldReader = FieldReader(field)
      guard try operation.next() else { continue }
      switch operation.fieldNumber {
      case 1: try addRange(operation.bytes(), isDeleted: false, in: root)
      case 3: try addRange(operation.bytes(), isDeleted: true, in: root)
      case 4: try addTransaction(operation.bytes(), depth: depth + 1, in: root)
      default: break
      }
    }
  }

  private mutating func addRange(
    _ message: UnsafeRawBufferPointer, fields: (key: UInt32, end: UInt32) = (1, 2), isDeleted: Bool,
    in root: borrowing Root
  ) throws(WireError) {
    var range: KeyRange = KeyRange(key: .none, rangeEnd: .none)
    var reader: FieldReader = FieldReader(message)
    while try reader.next() {
      switch reader.fieldNumber {
      case fields.key: range.key = try reader.bytes()
      case fields.end: range.rangeEnd = try reader.bytes()
      default: try reader.skip()
      }
    }
    if range.isSingleKey { return }
    guard isDeleted else {
      keys += root.count(range)
      return
    }
    let first: Int = root.live.rank(TreeKey(range.key))
    addDeletion(of: first..<first + root.count(range), in: root.live)
  }

  private mutating func addDeletion(of ranks: Range<Int>, in tree: Tree) {
    if ranks.isEmpty { return }
    let samples: Int = min(ranks.count, Self.samples)
    let keyBytes: Int = (0..<samples).reduce(0) { sum, sample in
      sum + (tree.element(atRank: ranks.lowerBound + ranks.count * sample / samples).record?.key.count ?? 0)
    }
    keys += ranks.count
    tombstoneBytes += ranks.count * (keyBytes / samples + Self.tombstoneOverheadBytes)
  }
}

extension Store {
  /// What an entry of the log takes; nil if it touches no more than `limit` keys. O(1) in a store with so few keys.
  public func work(of payload: [UInt8], above limit: Int) -> WorkAhead? {
    guard root.live.count > limit else { return nil }
    var work: WorkAhead = WorkAhead()
    CommandBatch.forEachCommand(in: payload) { if $0.kind != .put { work.add($0.kind, $0.body, in: root) } }
    return work.keys > limit ? work : nil
  }

  /// The most that deletions can add: a tombstone for every key.
  public var mostTombstoneBytes: Int { memoryBytes + root.live.count * WorkAhead.tombstoneOverheadBytes }
}

extension StoreView {
  /// What a client's request would take.
  public func work(of kind: CommandKind, _ body: UnsafeRawBufferPointer) -> WorkAhead {
    defer { withExtendedLifetime(published) {} }
    var work: WorkAhead = WorkAhead()
    work.add(kind, body, in: root)
    return work
  }
}

extension CommandBatch {
  /// The leases that an entry of the log may end.
  public static func endedLeases(in payload: [UInt8]) -> [LeaseID] {
    var leases: [LeaseID] = []
    forEachCommand(in: payload) { leases += endedLeases($0.kind, $0.body) }
    return leases
  }

  static func endedLeases(_ kind: CommandKind, _ body: UnsafeRawBufferPointer) -> [LeaseID] {
    if kind == .leaseRevoke, let request = try? LeaseRevokeRequest(body) { return [LeaseID(request.id)] }
    // The leader's term and the number of leases come before their ids.
    var reader: ByteReader = ByteReader(body)
    guard kind == .leaseExpire, (try? reader.readBytes(12)) != nil else { return [] }
    var leases: [LeaseID] = []
    while !reader.isAtEnd, let id = try? reader.read(Int64.self) { leases.append(LeaseID(id)) }
    return leases
  }

  @inline(__always)
  static func forEachCommand(in payload: [UInt8], _ body: (Command) -> Void) {
    payload.withUnsafeBytes { bytes in
      guard var reader = try? CommandBatchReader(bytes) else { return }
      while let command = try? reader.next() { body(command) }
    }
  }
}
