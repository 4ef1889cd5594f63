import EtcdWire
import MVCC
import Primitives
import Raft
import Testing

@testable import Replica

/// The alarm that shuts a whole cluster is raised for what a state holds, not for what it is about to let go.
@Suite struct QuotaTests {
  @Test("A member that applies hundreds of entries at once, compactions among them, raises no alarm")
  func catchingUp() throws {
    var settings = ReplicaSettings()
    settings.quotaBytes = 256 << 10
    let cluster = try CoreCluster(members: 3, settings: settings)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    let away = try #require([0, 1, 2].first { $0 != leader })
    cluster.isolated = [away]
    for _ in 0..<40 {
      for _ in 0..<30 { submit(to: cluster, at: leader, .put) { putBody(&$0) } }
      let revision = cluster.cores[leader].store.revision.rawValue
      submit(to: cluster, at: leader, .compact) { $0.append(field: 1, int64: revision) }
      cluster.tick(2)
      #expect(!cluster.cores[leader].isOverQuota)
    }
    cluster.isolated = []
    for _ in 0..<50 {
      cluster.tick(1)
      #expect(cluster.cores[leader].cluster.alarms.isEmpty)
    }
    #expect(cluster.cores[away].store.stateHash == cluster.cores[leader].store.stateHash)
    #expect(!cluster.cores[away].isOverQuota)
  }

  /// The whole cluster went on refusing writes.
  @Test("An alarm of an earlier life ends where the quota is larger now, or gone", arguments: [nil, 1 << 20])
  func newQuota(quota: UInt64?) throws {
    var settings = ReplicaSettings()
    settings.quotaBytes = quota
    let cluster = try CoreCluster(members: 1, settings: settings)
    cluster.tick(30)
    // Neither full nor so empty that any alarm would end.
    while cluster.cores[0].store.allocatedBytes < 600 << 10 { submit(to: cluster, at: 0, .put) { putBody(&$0) } }
    // As the log of that life tells it.
    let alarm = ClusterCommand.setAlarm(Alarm(.noSpace, member: NodeID(1)), isActive: true, isAutomatic: true)
    cluster.act(0) { core in
      core.quotaAlarm = QuotaAlarm(quota: core.settings.quotaBytes)
      core.change(alarm, token: 1, sink: RecordingSink())
    }
    cluster.tick(30)
    #expect(cluster.cores[0].cluster.alarms.isEmpty)
  }

  @Test func anAlarmForARefusedWriteIsLogged() throws {
    let cluster = try CoreCluster(members: 1)
    cluster.tick(30)
    for isAutomatic in [false, true] {
      let alarm = ClusterCommand.setAlarm(Alarm(.noSpace, member: NodeID(1)), isActive: true, isAutomatic: isAutomatic)
      cluster.act(0) { $0.change(alarm, token: 1, sink: RecordingSink()) }
      #expect(cluster.warnings.contains { $0.contains("has reached the quota") } == isAutomatic)
    }
  }

  /// The next write was refused for want of space.
  @Test("What a compaction has freed shows though nobody writes")
  func idleCompaction() throws {
    let cluster = try CoreCluster(members: 1)
    cluster.tick(30)
    for _ in 0..<200 { submit(to: cluster, at: 0, .put) { putBody(&$0) } }
    let before = cluster.cores[0].publishedBytes
    let revision = cluster.cores[0].store.revision.rawValue
    submit(to: cluster, at: 0, .compact) { $0.append(field: 1, int64: revision) }
    cluster.tick(5)
    #expect(cluster.cores[0].publishedBytes < before / 2)
  }

  private func putBody(_ body: inout [UInt8]) {
    [UInt8]("key".utf8).withUnsafeBytes { body.append(field: 1, bytes: $0) }
    [UInt8](repeating: 7, count: 1_000).withUnsafeBytes { body.append(field: 2, bytes: $0) }
  }

  private func submit(
    to cluster: CoreCluster, at member: Int, _ kind: CommandKind, _ make: (inout [UInt8]) -> Void
  ) {
    cluster.act(member) { $0.submit(.one(kind, sink: RecordingSink(), make)) }
  }
}
