import EtcdWire
import MVCC
import Primitives
import Raft
import Testing

@testable import Archive

@Suite struct ContentTests {
  private static let file = ArchiveFile.changes(4, 6, at: 99)
  private static let entries = [5, 6].map {
    Entry(index: LogIndex($0), term: Term($0), kind: .normal, payload: [UInt8](repeating: UInt8($0), count: 500))
  }

  private func decode(_ bytes: [UInt8], as file: ArchiveFile = file, history: UInt64 = 7) throws -> ArchiveContent {
    try bytes.withUnsafeBytes { try ArchiveContent(decoding: $0, of: file, history: history) }
  }

  @Test func everyChangedOrMissingByteAndEveryOtherNameIsNoticed() throws {
    let bytes = ArchiveContent(history: 7, file: Self.file, stateHash: 3, entries: Self.entries).encoded()
    #expect(try decode(bytes).entries == Self.entries && bytes.count < 200)
    for place in bytes.indices {
      var flipped = bytes
      flipped[place] ^= 0x10
      #expect(throws: StartFailure.self) { try decode(flipped) }
      #expect(throws: StartFailure.self) { try decode(Array(bytes[..<place])) }
    }
    #expect(throws: StartFailure.self) { try decode(bytes + [0]) }
    #expect(throws: StartFailure.self) { try decode(bytes, history: 8) }
    #expect(throws: StartFailure.self) { try decode(bytes, as: .changes(4, 6, at: 98)) }
  }

  @Test func aStampedBatchHasTheSameEffectWholeAndInPartsOfOneRevision() {
    var payload: [UInt8] = []
    CommandBatch.Header(count: 5, proposer: NodeID(1), firstSequence: 1).append(to: &payload)
    for lease in [Int64(1), 2] {
      var (grant, put): ([UInt8], [UInt8]) = ([], [0x0A, 1, UInt8(lease)])
      grant.append(field: 1, int64: 60)
      put.append(field: 3, int64: lease)
      grant.withUnsafeBytes {
        CommandBatch.appendLeaseGrant(id: LeaseID(lease), minimumSeconds: 1, body: $0, to: &payload)
      }
      put.withUnsafeBytes { CommandBatch.append(.put, body: $0, to: &payload) }
    }
    CommandBatch.appendLeaseExpire(term: Term(1), leases: [LeaseID(1), LeaseID(2)], to: &payload)
    func apply(_ payloads: [[UInt8]]) -> (revisions: [Int64], hash: UInt64) {
      let store = Store()
      let revisions = payloads.map {
        store.apply($0, at: LogIndex(1), term: Term(1), wantsResults: false).events.through.rawValue
      }
      return (revisions, store.stateHash)
    }
    var stamped = payload
    CommandBatch.stamp(&stamped, at: 42)
    #expect(CommandBatch.time(of: stamped) == 42 && CommandBatch.time(of: payload) == nil)
    #expect(apply([stamped]) == apply([payload]))
    #expect(apply(CommandBatch.split(stamped)) == ([1, 2, 2, 3, 4, 5], apply([payload]).hash))
  }
}
