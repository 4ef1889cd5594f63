import Testing

@testable import Replica

/// The counters that metrics are made of.
@Suite struct CounterTests {
  @Test func `pending and failed requests are published while there is no quorum`() throws {
    let cluster = try CoreCluster(members: 3)
    cluster.tick(30)
    let member = (try #require(cluster.leader) + 1) % 3
    cluster.isolated = [member]
    cluster.tick(30)
    let sink = RecordingSink()
    cluster.put(at: member, answering: sink)
    cluster.act(member) { $0.requestRead(token: 2, sink: sink) }
    cluster.tick(1)
    #expect(cluster.published[member]?.counters.proposalsPending == 1)
    cluster.tick(100)
    let counters = try #require(cluster.published[member]?.counters)
    #expect(sink.replies.count == 2)
    #expect((counters.proposalsPending, counters.proposalsFailed, counters.readsFailed) == (0, 1, 1))
  }
}
