import Primitives
import Raft
import Testing

@testable import Replica

/// When a member that starts lets clients in, and when it calls itself ready.
@Suite struct CatchUpTests {
  /// Three founders whose followers can't publish their names.
  private func unpublished() throws -> (cluster: CoreCluster, follower: Int) {
    let cluster = try CoreCluster(members: 3, named: false)
    cluster.isLost = { message in
      guard case .raft(let message) = message, case .proposal = message.body else { return false }
      return true
    }
    cluster.tick(30)
    return (cluster, (try #require(cluster.leader) + 1) % 3)
  }

  @Test("A member is ready only when the cluster knows its name")
  func published() throws {
    let (cluster, follower) = try unpublished()
    #expect(cluster.cores[follower].restrictions.contains(.catchingUp))
    #expect(!cluster.cores[follower].currentStatus().isReady)
    cluster.isLost = { _ in false }
    cluster.tick(15)
    for core in cluster.cores {
      #expect(core.currentStatus().isReady && core.cluster.members.allSatisfy { $0.name == "default" })
    }
  }

  @Test("A cluster that takes no entry doesn't keep clients out for good")
  func neverPublished() throws {
    let (cluster, follower) = try unpublished()
    cluster.tick(80)
    #expect(!cluster.cores[follower].restrictions.contains(.catchingUp))
  }

  @Test("Without a quorum a member serves, and is ready only once the others have come")
  func alone() throws {
    let cluster = try CoreCluster(members: 3)
    cluster.isolated = [0]
    cluster.tick(60)
    #expect(!cluster.cores[0].restrictions.contains(.catchingUp) && !cluster.cores[0].currentStatus().isReady)
    cluster.isolated = []
    cluster.tick(30)
    #expect(cluster.cores[0].currentStatus().isReady)
  }

  @Test("The status tells since when there is no leader")
  func leaderLost() throws {
    let cluster = try CoreCluster(members: 3)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    let follower = (leader + 1) % 3
    cluster.isolated = [follower]
    cluster.act(follower) { $0.connectionLost(to: NodeID(UInt64(leader + 1))) }
    let lost = cluster.cores[follower].now
    cluster.tick(30)
    #expect(cluster.cores[follower].currentStatus().leaderLostAt == lost)
    cluster.isolated = []
    cluster.tick(30)
    #expect(cluster.cores[follower].currentStatus().leaderLostAt == nil)
  }
}
