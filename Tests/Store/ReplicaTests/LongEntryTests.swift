import EtcdWire
import MVCC
import Primitives
import Raft
import SimulatedStorage
import Testing

@testable import Replica

/// Deleting a million keys takes about a second, in which a member must not fall silent.
@Suite struct LongEntryTests {
  private static let everyKey: [UInt8] = [0x0a, 1, 0, 0x12, 1, 0]

  @Test("Term and leases outlast a deletion of ten seconds", arguments: [CommandKind.deleteRange, .txn])
  func keepAlives(kind: CommandKind) throws {
    var settings = ReplicaSettings()
    settings.deletionsPerTurn = 0
    let cluster = try CoreCluster(members: 3, settings: settings)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    let (term, follower) = (cluster.cores[leader].raft.term, (leader + 1) % 3)
    let (setUp, deleter, keeper, late) = (RecordingSink(), RecordingSink(), RecordingSink(), RecordingSink())
    cluster.put(at: leader, answering: setUp)
    for id in [7, 8] as [Int64] { cluster.act(leader) { $0.submit(.grant(LeaseID(id), seconds: 3, sink: setUp)) } }
    cluster.longEntries = []
    cluster.act(leader) {
      $0.submit(.one(kind, sink: deleter) { $0 = (kind == .txn ? [0x12, 8, 0x1a, 6] : []) + Self.everyKey })
    }
    #expect(cluster.longEntries?.count == 3)
    // A faster member may have acknowledged this revocation already.
    cluster.act(leader) { $0.submit(.one(.leaseRevoke, sink: setUp) { $0 = [0x08, 8] }) }
    cluster.act(leader) { $0.queryLease(LeaseID(8), renew: true, token: 1, sink: late) }
    #expect(late.replies.isEmpty)
    for _ in 0..<10 {
      cluster.act(follower) { $0.queryLease(LeaseID(7), renew: true, token: 1, sink: keeper) }
      cluster.tick(10)
    }
    #expect(keeper.replies.count { if case .leaseTime(.some) = $0.outcome { true } else { false } } == 10)
    #expect(deleter.replies.isEmpty && cluster.cores[leader].view.keyCount == 1)
    cluster.finishLongEntries()
    #expect(deleter.replies.contains { if case .applied = $0.outcome { true } else { false } })
    for core in cluster.cores {
      #expect(core.raft.term == term && core.view.keyCount == 0 && core.view.leases().map(\.id) == [LeaseID(7)])
    }
  }

  private func full(settings: ReplicaSettings = ReplicaSettings(), budget: MemoryBudget? = nil) throws -> CoreCluster {
    var settings = settings
    settings.deletionsPerTurn = 100
    let cluster = try CoreCluster(members: 1, settings: settings, budget: budget)
    cluster.tick(30)
    for number in 1_000..<9_999 where !cluster.cores[0].restrictions.contains(.noSpace) {
      cluster.act(0) { $0.submit(.one(.put, sink: RecordingSink()) { $0 = [0x0a, 4] + "\(number)".utf8 }) }
    }
    try #require(cluster.cores[0].restrictions.contains(.noSpace))
    return cluster
  }

  /// - Returns: the status in which the compaction is first reported as physical.
  private func compact(_ cluster: CoreCluster) -> ReplicaStatus {
    let revision = cluster.cores[0].view.revision
    cluster.act(0) {
      $0.submit(.one(.compact, sink: RecordingSink()) { $0.append(field: 1, int64: revision.rawValue) })
    }
    for _ in 0..<10 where cluster.cores[0].physicallyCompacted < revision { cluster.tick(1) }
    defer { cluster.tick(30) }
    return cluster.cores[0].currentStatus()
  }

  @Test("Tombstones that are larger than their keys' records don't keep a store at its quota") func quota() throws {
    var settings = ReplicaSettings()
    settings.quotaBytes = 128 << 10
    let cluster = try full(settings: settings)
    cluster.act(0) { $0.submit(.one(.deleteRange, sink: RecordingSink()) { $0 = Self.everyKey }) }
    let status = compact(cluster)
    #expect(status.physicallyCompacted == cluster.cores[0].view.revision && status.stateBytes < 16 << 10)
    #expect(cluster.cores[0].restrictions.isEmpty)
  }

  @Test("A deletion that fits neither into memory nor on the disk waits for the disk") func noRoom() throws {
    var budget = MemoryBudget(bytes: MemoryBudget.leastBytes)
    (budget.spillBytes, budget.residentBytes, budget.overflowBytes) = (96 << 10, 128 << 10, 160 << 10)
    budget.spillFileBytes = 8 << 10
    let cluster = try full(budget: budget)
    cluster.devices[0].capacity = cluster.devices[0].usedBytes + (40 << 10)
    cluster.tick(20)
    let status = cluster.cores[0].currentStatus()
    let work = Self.everyKey.withUnsafeBytes { cluster.cores[0].view.work(of: .deleteRange, $0) }
    #expect(
      status.restrictions.contains(.largeDeletions) && work.tombstoneBytes > status.memory?.tombstoneRoomBytes ?? .max)

    cluster.act(0) { $0.submit(.one(.deleteRange, sink: RecordingSink()) { $0 = Self.everyKey }) }
    cluster.tick(30)
    #expect(cluster.cores[0].view.keyCount == work.keys && cluster.warnings.count { $0 == LongEntry.noRoom } == 1)
    cluster.devices[0].capacity = .max
    cluster.tick(20)
    let memory = try #require(cluster.cores[0].memoryStatus)
    #expect(cluster.cores[0].view.keyCount == 0 && memory.residentBytes < 128 << 10 && memory.spilledBytes > 128 << 10)
    _ = compact(cluster)
    #expect(cluster.cores[0].restrictions.isEmpty)
    cluster.put(at: 0, answering: RecordingSink())
    #expect(compact(cluster).memory?.spilledBytes == 0)
  }

  @Test("Others hear of a commit before the leader goes off to delete many keys") func told() throws {
    var settings = ReplicaSettings()
    settings.deletionsPerTurn = 2
    let cluster = try CoreCluster(members: 3, settings: settings)
    while cluster.leader == nil { cluster.tick(1) }
    let leader = try #require(cluster.leader)
    let sink = RecordingSink()
    func submit(_ kind: CommandKind, _ key: String, end: String = "") {
      let batch = ProposalBatch.one(kind, sink: sink) { body in
        Array(key.utf8).withUnsafeBytes { body.append(field: 1, bytes: $0) }
        if !end.isEmpty { Array(end.utf8).withUnsafeBytes { body.append(field: 2, bytes: $0) } }
      }
      cluster.act(leader) { $0.submit(batch) }
    }
    for key in ["a", "b", "c", "d"] { submit(.put, key) }

    /// The leader's messages that left while an entry was committed and not yet applied.
    var early = 0
    cluster.isLost = { message in
      let core = cluster.cores[leader]
      if case .raft(let message) = message, message.from == core.identity.member, core.raft.commit > core.appliedIndex {
        early += 1
      }
      return false
    }
    submit(.deleteRange, "a", end: "c")
    #expect(early == 0, "two keys are gone in no time")
    submit(.put, "b")
    submit(.deleteRange, "a", end: "e")
    #expect(early > 0)
    #expect(sink.replies.count == 7)
    for core in cluster.cores {
      #expect(core.store.revision == Revision(8))
      #expect(core.store.stateHash == cluster.cores[leader].store.stateHash)
    }
  }
}
