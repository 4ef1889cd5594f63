import EtcdProto
import HTTP2
import Primitives
import Replica
import Testing

@testable import EtcdServer

@Suite struct RequireLeaderTests {
  @Test("A watch that is opened during an election is served")
  func duringAnElection() async throws {
    var settings = EtcdServerSettings()
    settings.electionTimeout = .seconds(600)
    try await World.with(settings) { world, client in
      world.front.setLeader(false, lostAt: ReplicaService.now)
      var watch = try await WatchCall(client, metadata: [HeaderField("hasleader", "true")])
      try await watch.create("a")
      #expect(try await watch.next().created)
      world.front.setLeader(true)
      try await client.put("a", "1")
      #expect(try await watch.next().events.count == 1)
    }
  }

  @Test("The time without a leader counts from its loss")
  func timeWithoutLeader() {
    var status = ReplicaStatus()
    let lost = Instant(nanoseconds: 5)
    #expect(status.lacksLeader(for: .seconds(1), now: lost), "it has never had one")
    status.leaderLostAt = lost
    #expect(!status.lacksLeader(for: .seconds(1), now: lost.advanced(by: .milliseconds(999))))
    #expect(status.lacksLeader(for: .seconds(1), now: lost.advanced(by: .seconds(1))))
  }
}
