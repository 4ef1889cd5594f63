import EtcdWire
import MVCC
import Persistence
import Primitives
import Raft
import SimulatedStorage
import Testing

@testable import Replica

/// Log segments are prepared ahead of their use, so a disk without room is met there.
@Suite struct LogMaintenanceTests {
  @Test("goes on once the disk has room again")
  func fullDisk() throws {
    let cluster = try CoreCluster(members: 1)
    cluster.tick(30)
    let disk = cluster.devices[0]
    disk.capacity = disk.usedBytes
    // The segment that lies ready is put to use; the next one finds no room.
    try put(8 << 10, into: cluster)
    try put(8 << 10, into: cluster)
    #expect(cluster.cores[0].wal.preparationFailure?.code == .diskFull)
    #expect(cluster.cores[0].wal.isSpaceLow)

    disk.capacity = .max
    cluster.tick(2 + Int(ReplicaLimits.logMaintenanceRetry / .milliseconds(100)))
    #expect(cluster.cores[0].wal.preparationFailure == nil)
    #expect(!cluster.cores[0].wal.isSpaceLow)
  }

  @Test("A write that finds no space, as where files are copied on write, waits for it")
  func writeWithoutSpace() throws {
    let cluster = try CoreCluster(members: 1)
    cluster.tick(30)
    cluster.devices[0].setFault { operation in
      if case .writeEnd = operation { return PersistenceError(.diskFull, "No space left on device") }
      return nil
    }
    let sink = RecordingSink()
    cluster.put(at: 0, answering: sink)
    cluster.tick(25)
    #expect(cluster.cores[0].failure == nil && sink.replies.isEmpty)
    #expect(cluster.cores[0].restrictions.contains(.noSpace))

    cluster.devices[0].setFault(nil)
    cluster.tick(12)
    #expect(cluster.cores[0].restrictions.isEmpty)
    guard case .applied? = sink.replies.first?.outcome else {
      Issue.record("\(sink.replies)")
      return
    }
  }

  /// The next one came with as much log again, for which there was no room either.
  @Test("A snapshot that the disk had no room for is tried again soon")
  func failedSnapshot() throws {
    var settings = ReplicaSettings()
    settings.snapshotCount = 5
    let cluster = try CoreCluster(members: 1, settings: settings)
    cluster.tick(30)
    let disk = cluster.devices[0]
    disk.capacity = disk.usedBytes
    for _ in 0..<5 { try put(10, into: cluster) }
    #expect(cluster.cores[0].counters.snapshotsTaken == 0)
    disk.capacity = .max
    cluster.tick(Int(ReplicaLimits.snapshotPause / .milliseconds(100)) - 1)
    #expect(cluster.cores[0].counters.snapshotsTaken == 0)
    cluster.tick(2)
    #expect(cluster.cores[0].counters.snapshotsTaken == 1)
  }

  @Test("What the last segment on a full disk can't hold is refused, before space is low")
  func tooLargeForTheLastSegment() throws {
    let cluster = try CoreCluster(members: 1)
    cluster.tick(30)
    let disk = cluster.devices[0]
    disk.capacity = disk.usedBytes
    for _ in 0..<10 where !cluster.cores[0].wal.isAtLastSegment { try put(3 << 10, into: cluster) }
    #expect(!cluster.cores[0].diskSpace.isFull)
    let outcome = offer(random(15 << 10), at: 0, to: cluster)
    guard case .failed(.tooManyRequests)? = outcome else {
      Issue.record("\(outcome as Any)")
      return
    }
    try put(1 << 10, into: cluster)
    #expect(cluster.cores[0].failure == nil)
  }

  @Test("What counts as written is what the disk gets: large batches are compressed")
  func writtenBytes() throws {
    let cluster = try CoreCluster(members: 1)
    cluster.tick(30)
    let before = cluster.cores[0].counters.logBytes
    try put(Array(repeating: 7, count: 100 << 10), into: cluster)
    #expect((1..<10 << 10).contains(cluster.cores[0].counters.logBytes - before))
  }

  @Test("A leader whose disk is full hands over, refuses writes and lives on; once there is room it catches up")
  func fullDiskOfALeader() throws {
    let cluster = try CoreCluster(members: 3)
    cluster.tick(30)
    let full = try #require(cluster.leader)
    let disk = cluster.devices[full]
    disk.capacity = disk.usedBytes
    for _ in 0..<10 where !cluster.cores[full].diskSpace.isFull {
      try put(3 << 10, at: full, into: cluster)
      cluster.tick(1)
    }
    #expect(cluster.cores[full].restrictions.contains(.noSpace))
    #expect(cluster.cores[full].currentStatus().isDiskFull)
    cluster.tick(5)
    let next = try #require(cluster.leader)
    #expect(next != full)
    #expect(cluster.cores[next].restrictions.isEmpty)

    // More than its reserve could hold.
    for _ in 0..<10 {
      try put(3 << 10, at: next, into: cluster)
      cluster.tick(1)
    }
    #expect(cluster.cores[full].failure == nil)
    #expect(cluster.cores[full].leader == cluster.cores[next].identity.member)
    #expect(cluster.cores[full].lastEntry.index < cluster.cores[next].lastEntry.index)

    disk.capacity = .max
    cluster.tick(20 + Int(ReplicaLimits.logMaintenanceRetry / .milliseconds(100)))
    #expect(cluster.cores[full].restrictions.isEmpty)
    #expect(cluster.cores[full].lastEntry.index == cluster.cores[next].lastEntry.index)
  }

  @Test("A leader whose disk is full hands over again where that failed, and to another one")
  func failedHandOver() throws {
    let cluster = try CoreCluster(members: 3)
    cluster.tick(30)
    let full = try #require(cluster.leader)
    var asked: Set<NodeID> = []
    cluster.isLost = { message in
      if case .raft(let message) = message, case .campaignNow = message.body { return asked.insert(message.to).inserted }
      return false
    }
    cluster.devices[full].capacity = cluster.devices[full].usedBytes
    for _ in 0..<10 where !cluster.cores[full].diskSpace.isFull {
      try put(3 << 10, at: full, into: cluster)
      cluster.tick(1)
    }
    cluster.tick(5)
    #expect(asked.count == 1 && cluster.leader == full)
    cluster.tick(100)
    #expect(asked.count == 2 && cluster.leader == full)
    cluster.tick(100)
    #expect(cluster.leader != full)
  }

  private func put(_ bytes: Int, at member: Int = 0, into cluster: CoreCluster) throws {
    try put(random(bytes), at: member, into: cluster)
  }

  private func put(_ value: [UInt8], at member: Int = 0, into cluster: CoreCluster) throws {
    let outcome = offer(value, at: member, to: cluster)
    guard case .applied? = outcome else {
      Issue.record("\(outcome as Any)")
      return
    }
  }

  /// What no compression makes smaller.
  private func random(_ bytes: Int) -> [UInt8] {
    var random = RandomSource(seed: UInt64(bytes))
    return (0..<bytes).map { _ in UInt8(random.below(256)) }
  }

  private func offer(_ value: [UInt8], at member: Int, to cluster: CoreCluster) -> Reply.Outcome? {
    var body: [UInt8] = []
    [UInt8]("k".utf8).withUnsafeBytes { body.append(field: 1, bytes: $0) }
    value.withUnsafeBytes { body.append(field: 2, bytes: $0) }
    var commands: [UInt8] = []
    body.withUnsafeBytes { CommandBatch.append(.put, body: $0, to: &commands) }
    let sink = RecordingSink()
    cluster.act(member) { $0.submit(ProposalBatch(commands: commands, tokens: [1], sink: sink)) }
    return sink.replies.first?.outcome
  }
}
