import EtcdWire
import Primitives
import Testing

@testable import MVCC

/// A store with little memory answers every write with the same bytes as a store with plenty.
@Suite struct DeferredResponseTests {
  private typealias Request = (kind: CommandKind, body: [UInt8])

  private static func field(_ number: UInt8, _ content: [UInt8]) -> [UInt8] {
    var bytes: [UInt8] = [number << 3 | 2]
    bytes.append(varint: UInt64(content.count))
    return bytes + content
  }

  private static func key(_ name: String) -> [UInt8] { field(1, Array(name.utf8)) }

  private static func put(_ name: String, _ fill: UInt8, count: Int = 70_000) -> [UInt8] {
    key(name) + field(2, Array(repeating: fill, count: count))
  }

  private static let all: [UInt8] = key("k") + field(2, Array("l".utf8))
  private static func success(_ kind: UInt8, _ request: [UInt8]) -> [UInt8] { field(2, field(kind, request)) }

  private static let requests: [[Request]] = [
    [(.put, put("k1", 9) + [0x20, 1])],
    [(.deleteRange, all + [0x18, 1])],
    [(.txn, success(1, all) + success(3, all))],
    // The second range sees the put, and the nested transaction's lengths count its gaps.
    [(.txn, success(1, key("k2")) + success(2, put("k2", 9) + [0x20, 1]) + success(4, success(1, all + [0x18, 3])))],
    // Sorted by value, at an old revision, and only counted.
    [
      (
        .txn,
        success(1, all + [0x28, 2, 0x30, 4]) + success(1, all + [0x20, 4]) + success(1, all + [0x48, 1])
          + success(1, key("absent")) + success(3, all + [0x18, 1])
      )
    ],
    // Each response fits by itself, but not all of one entry.
    (0..<200).map { (.txn, success(1, key("small")) + success(2, put("n\($0)", 1, count: 1))) },
  ]

  private func apply(_ requests: [Request], to store: Store) -> [CommandResult] {
    var payload: [UInt8] = []
    CommandBatch.Header(count: UInt32(requests.count), proposer: NodeID(1), firstSequence: 1).append(to: &payload)
    for request in requests {
      request.body.withUnsafeBytes { CommandBatch.append(request.kind, body: $0, to: &payload) }
    }
    return store.apply(payload, at: store.appliedIndex.next, term: Term(1), wantsResults: true).results
  }

  private func filledStore(_ memory: StoreMemory?) -> Store {
    let store = Store()
    if let memory { store.limit(to: memory) }
    for number: UInt8 in 0..<5 { _ = apply([(.put, Self.put("k\(number)", number))], to: store) }
    _ = apply([(.put, Self.put("small", 7, count: 60_000))], to: store)
    return store
  }

  @Test(arguments: requests.indices) func `a deferred response has the same bytes, also after a compaction`(index: Int)
  {
    let values = CountedValues()
    let tight = filledStore(StoreMemory(values: values, inlineBytes: 0, leastValueBytes: 1, responseBytes: 1_000))
    let ample = filledStore(nil)
    let results = apply(Self.requests[index], to: tight)
    let expected = apply(Self.requests[index], to: ample)
    #expect(tight.stateHash == ample.stateHash)

    _ = apply([(.deleteRange, [0x0a, 1, 0, 0x12, 1, 0]), (.put, Self.put("last", 1, count: 1))], to: tight)
    var compaction: [UInt8] = []
    compaction.append(field: 1, int64: tight.revision.rawValue)
    _ = apply([(.compact, compaction)], to: tight)
    tight.releaseMemory(inSlicesOf: 100)

    var deferredCount = 0
    for (result, expected) in zip(results, expected) {
      guard case .deferred(let response) = result.body, case .encoded(let bytes) = expected.body else { continue }
      deferredCount += 1
      var pager = response.pager()
      var pieces: [UInt8] = []
      while pager.next(byteLimit: 1, into: &pieces) {}
      let isSame = pieces == bytes
      #expect(isSame && response.size == bytes.count && result.revision == expected.revision)
    }
    #expect(deferredCount > 0)
  }

  @Test func `an estimate takes the larger branch, and the puts that a transaction reads back`() throws {
    let view = filledStore(nil).publish()
    func estimate(_ body: [UInt8]) throws -> ResponseEstimate {
      try body.withUnsafeBytes { view.estimateResponse(to: try TxnRequest($0)) }
    }
    let branches = try estimate(Self.success(1, Self.key("k1")) + Self.field(3, Self.field(3, Self.all + [0x18, 1])))
    #expect(branches.records == 5 && branches.bytes / 70_000 == 5 && branches.sortedBytes == 0)
    let get = Self.success(1, Self.key("new"))
    #expect(try estimate(get + Self.success(2, Self.put("new", 1)) + get + get).bytes == 140_000)
    let sorted = try estimate(Self.success(1, Self.all + [0x18, 1, 0x28, 2, 0x30, 4]))
    #expect(sorted.records == 1 && sorted.sortedBytes / 70_000 == 5)
  }
}
