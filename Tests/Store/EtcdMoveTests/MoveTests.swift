import EtcdProto
import EtcdStorage
import Foundation
import MVCC
import Primitives
import Replica
import SwiftProtobuf
import Testing

@testable import EtcdMove

/// A store, and the log that feeds it.
private final class Member {
  let store: Store = Store()

  @discardableResult
  func apply(_ command: [UInt8]) -> Bool {
    var payload: [UInt8] = []
    CommandBatch.Header(count: 1, proposer: NodeID(1), firstSequence: 1).append(to: &payload)
    let applied = store.apply(payload + command, at: store.appliedIndex.next, term: Term(2), wantsResults: true)
    return MoveCommand.isAccepted(applied.results[0])
  }

  @discardableResult
  func apply(_ command: MoveCommand, term: UInt64 = 2) -> Bool {
    command.logCommands(term: Term(term), id: 7)!.allSatisfy { apply($0) }
  }

  @discardableResult
  func apply(_ kind: CommandKind, _ request: some SwiftProtobuf.Message) throws -> Bool {
    var command: [UInt8] = []
    let body: [UInt8] = try request.serializedBytes()
    body.withUnsafeBytes { CommandBatch.append(kind, body: $0, to: &command) }
    return apply(command)
  }

  @discardableResult
  func put(_ key: String, bytes: Int = 3) throws -> Bool {
    var request = Etcdserverpb_PutRequest()
    request.key = Data(key.utf8)
    request.value = Data(repeating: UInt8(truncatingIfNeeded: store.revision.rawValue), count: bytes)
    return try apply(.put, request)
  }

  func backend() throws -> EtcdBackend {
    var file: [UInt8] = []
    let size = try EtcdBackend.write(store.publish(), term: Term(1)) { offset, bytes in
      let end = Int(offset) + bytes.count
      file += [UInt8](repeating: 0, count: max(end - file.count, 0))
      file.replaceSubrange(Int(offset)..<end, with: bytes)
    }
    return try EtcdBackend(size: size) { [file] offset, count in Array(file.dropFirst(Int(offset)).prefix(count)) }
  }
}

@Suite struct MoveTests {
  private func following() -> Member {
    let member = Member()
    #expect(member.apply(.begin(source: 9, id: 5)))
    return member
  }

  @Test("Copies that are cut short anywhere end equal to etcd, however it compacts", arguments: 1...8)
  func replay(seed: UInt64) throws {
    var random = RandomSource(seed: seed)
    let (etcd, copy) = (Member(), following())
    for round in 0..<6 {
      for _ in 0..<30 {
        let key = "k\(random.below(12))"
        if random.oneIn(4) {
          try etcd.apply(.deleteRange, Etcdserverpb_DeleteRangeRequest.with { $0.key = Data(key.utf8) })
        } else {
          try etcd.put(key)
        }
      }
      let revision = etcd.store.revision.rawValue - Int64(random.below(40))
      try etcd.apply(.compact, Etcdserverpb_CompactionRequest.with { $0.revision = revision })
      var replay = try SnapshotReplay(etcd.backend(), onto: copy.store.publish(), batchBytes: 60)
      var left = round == 5 || random.oneIn(2) ? UInt64.max : random.below(6)
      while left > 0, let command = try replay.next() {
        #expect(copy.apply(command))
        #expect(!copy.apply(command), "a command that comes twice")
        left -= 1
      }
      copy.store.validate()
      var (source, restorer) = (copy.store.publish().snapshot(), StoreRestorer())
      while let chunk = source.next() { try restorer.restore(chunk) }
      #expect(try restorer.finish().revision == copy.store.revision)
    }
    #expect(copy.store.publish().move?.phase == .following)
    #expect(copy.store.revision == etcd.store.revision)
    let page = try KeyPage(copy.store.publish(), from: KeyPage.firstKey)
    let theirs = try KeyPage(etcd.store.publish(), from: KeyPage.firstKey).records
    #expect(page.difference(to: theirs) == nil)
    #expect(page.difference(to: Array(theirs.dropLast())) != nil)
  }

  @Test func aLargeRevisionComesInParts() throws {
    let (etcd, copy) = (Member(), following())
    try etcd.put("large", bytes: 2_500_000)
    var replay = try SnapshotReplay(etcd.backend(), onto: copy.store.publish())
    let parts = try #require(try replay.next()?.logCommands(term: Term(2), id: 1))
    #expect(parts.count == 3)
    #expect(copy.apply(parts[0]) && !copy.apply(parts[2]) && copy.apply(parts[1]))
    let state = try #require(copy.store.publish().move)
    #expect(try state.encoded().withUnsafeBytes { try MoveState(encoded: $0) } == state)
    #expect(copy.apply(parts[2]) && copy.store.revision == etcd.store.revision)
  }

  @Test func commitAndAbortExcludeEachOther() throws {
    let member = following()
    #expect(try !member.put("early"))
    #expect(!member.apply(.confirm(attempt: 0), term: 1), "a command of an earlier leader")
    #expect(member.apply(.confirm(attempt: 0)))
    let first = try #require(member.store.publish().move)
    #expect(!first.mayLift(first.fence))
    #expect(member.apply(.abort(attempt: 0, reason: "test")) && member.apply(.confirm(attempt: 1)))
    #expect(!member.apply(.commit(attempt: 0, revision: 1)) && !member.apply(.commit(attempt: 1, revision: 2)))
    #expect(member.apply(.commit(attempt: 1, revision: 1)) && !member.apply(.abort(attempt: 1, reason: "late")))
    let second = try #require(member.store.publish().move)
    #expect(second.mayLift(first.fence) && !second.mayLift(second.fence))
    #expect(!second.mayLift(MoveState(source: 9, id: 6).fence))
    #expect(CutOverRules.step(of: NodeID(1), in: second, isRequested: false, hasClientURLs: false) == .takeClientURLs)
    #expect(member.apply(.finish))
    #expect(try member.put("served"))
    #expect(!member.apply(.begin(source: 9, id: 5)))
  }

  @Test func aRecordThatDoesNotFollowFailsTheMove() throws {
    let member = following()
    var record = Mvccpb_KeyValue()
    (record.key, record.createRevision, record.modRevision, record.version) = (Data([1]), 2, 2, 2)
    var batcher = ChangeBatcher(after: 1)
    try batcher.add(record.serializedBytes(), revision: 2, isDeletion: false)
    #expect(batcher.take(isCompacted: false) == nil, "the revision may have more records")
    batcher.close(through: 2)
    let command = batcher.take(isCompacted: false)
    member.apply(try #require(command))
    #expect(member.store.publish().move?.phase == .failed)
  }

  @Test func shortAndRenewedLeasesGetTheirWholeTime() throws {
    var ledger = LeaseLedger()
    for (id, granted, remaining, second) in [
      (1, 5, 1, 9), (2, 60, 50, 0), (2, 60, 55, 9), (3, 60, 50, 0), (3, 60, 41, 9),
    ] {
      let lease = MoveCommand.Lease(id: Int64(id), grantedSeconds: Int64(granted), remainingSeconds: Int64(remaining))
      ledger.note(lease, at: .seconds(second))
    }
    let member = following()
    member.apply(try #require(ledger.command(for: [])))
    #expect(member.store.publish().leases().map(\.remaining) == [5, 60, 42])
    #expect(ledger.keep([1, 4]) == [4])
    member.apply(try #require(ledger.command(for: member.store.publish().leases())))
    #expect(member.store.publish().leases().map(\.id.rawValue) == [1])
  }
}
