import Primitives
import Testing

@testable import MVCC

/// A range is deleted leaf by leaf. The result must be that of deleting its keys one by one.
@Suite struct RangeDeletionTests {
  private static let keys = 6_000

  private static func key(_ number: Int) -> [UInt8] { Array("key-\(100_000 + number)".utf8) }

  private static func apply(_ operations: [Operation], to store: Store) -> StoreView {
    var commands: [UInt8] = []
    TxnOperation(success: operations).encoded().withUnsafeBytes { CommandBatch.append(.txn, body: $0, to: &commands) }
    _ = store.apply(batch(commands, count: 1), at: store.appliedIndex.next, term: Term(1), wantsResults: false)
    return store.publish()
  }

  @Test(arguments: 0..<3) func `ranges over many leaves, between the tombstones of earlier ones`(seed: UInt64) {
    var random = RandomSource(seed: seed)
    let (bulk, single) = (Store(), Store())
    // Spilled nodes must keep their checksums through both kinds of deletion.
    if seed > 0 { [bulk, single][Int(seed) - 1].limit(to: CountedValues().memory(inlineBytes: 1 << 40, spills: true)) }
    for round in 0..<6 {
      // Each round puts every key or a part of them, so that live keys and tombstones interleave.
      let puts = stride(from: 0, to: Self.keys, by: round == 0 ? 1 : 1 + Int(random.below(5))).map {
        Operation.put(PutOperation(key: Self.key($0), value: [1]))
      }
      let before = Self.apply(puts, to: bulk)
      let content = snapshot(before)
      #expect(Self.apply(puts, to: single).stateHash == before.stateHash)
      let start = round == 5 ? 0 : Int(random.below(UInt64(Self.keys)))
      let end = round == 5 ? Self.keys : start + 1 + Int(random.below(UInt64(Self.keys - start)))
      let after = Self.apply([.delete(DeleteOperation(key: Self.key(start), end: Self.key(end)))], to: bulk)
      let expected = Self.apply((start..<end).map { .delete(DeleteOperation(key: Self.key($0), end: [])) }, to: single)
      bulk.validate()
      #expect(after.stateHash == expected.stateHash && snapshot(after) == snapshot(expected))
      #expect(snapshot(before) == content)
    }
    #expect(bulk.root.live.isEmpty && bulk.root.tombstones.count > Self.keys)
    for store in [bulk, single] { Self.compact(store) }
  }

  /// Compacts one revision after the other, which merges and frees the nodes of both trees.
  private static func compact(_ store: Store) {
    for revision in 2...store.revision.rawValue {
      #expect(throws: Never.self) { try store.compact(revision) }
      store.releaseMemory(inSlicesOf: 500)
      store.validate()
    }
  }

  private static func spilledStore() -> Store {
    let store = Store()
    store.limit(to: CountedValues().memory(inlineBytes: 1 << 40, spills: true))
    _ = apply((0..<keys).map { .put(PutOperation(key: key($0), value: [1])) }, to: store)
    _ = apply([.delete(DeleteOperation(key: key(0), end: key(keys)))], to: store)
    return store
  }

  @Test func `a changed byte of a spilled node is noticed`() throws {
    let store = Self.spilledStore()
    let top = try #require(store.root.tombstones.root)
    for (node, size) in [(top, Node.innerSize), (top.child(at: 0).child(at: 0), Node.leafSize)] {
      #expect(node.isSpilled && node.hasItsChecksum)
      let bytes = UnsafeMutableRawBufferPointer(start: node.address, count: size)
      let unnoticed = bytes.indices.filter { offset in
        bytes[offset] ^= 0x14
        defer { bytes[offset] ^= 0x14 }
        return node.hasItsChecksum
      }
      #expect(unnoticed.isEmpty)
    }
    withExtendedLifetime(store) {}
  }

  @Test func `a damaged spilled node never reaches a snapshot`() async {
    let result = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
      let store = RangeDeletionTests.spilledStore()
      // A leaf that seems empty would silently drop its deletions.
      store.root.tombstones.element(atRank: 500).leafRest?.leaf.count = 0
      _ = snapshot(store.publish())
    }
    let errors = String(decoding: result?.standardErrorContent ?? [], as: UTF8.self)
    #expect(errors.contains("index of deleted keys"))
  }
}
