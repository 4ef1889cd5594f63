import Primitives
import Testing

@testable import Replica

/// Answers that come late, a process that stands still, and more writes than the disk takes.
@Suite struct SlownessTests {
  private func at(_ milliseconds: UInt64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }

  @Test func aLateReadIndexLetsAMemberCatchUp() {
    var catchUp = CatchUp(startedAt: at(0), mayServeAlone: false)
    let contexts = [0, 600].compactMap { catchUp.nextQuestion(at: at($0), timeout: .milliseconds(500)) }
    catchUp.confirmed(context: 1, index: LogIndex(3))
    #expect(contexts.count == 2 && catchUp.target == nil)
    catchUp.confirmed(context: contexts[0], index: LogIndex(9))
    #expect(catchUp.target == LogIndex(9))
  }

  @Test func aLateAnswerToARepeatedKeepAliveCountsOnce() {
    var (queries, effects) = (LeaseQueries(firstID: 5), Effects())
    let query = LeaseQuery(lease: LeaseID(1), renew: true, token: 1, sink: RecordingSink(), deadline: at(7_000))
    _ = queries.ask(query, retry: at(1_000))
    queries.retry(to: NodeID(2), now: at(1_000), next: at(2_000), into: &effects)
    #expect(effects.sends.map(\.message) == [.leaseQuery(id: 5, lease: LeaseID(1), renew: true)])
    for _ in 0..<2 { queries.answer(5, nil, into: &effects) }
    #expect(effects.deliveries.flatMap(\.replies).count == 1)
  }

  @Test func aLeaderThatStoodStillWaitsOnceForKeepAlives() throws {
    let cluster = try CoreCluster(members: 1)
    cluster.tick(30)
    cluster.act(0) { $0.submit(.grant(LeaseID(7), seconds: 2, sink: RecordingSink())) }
    cluster.wait(.seconds(3))
    #expect(cluster.cores[0].currentStatus().counters.leasesExpired == 0)
    cluster.wait(.seconds(3))
    #expect(cluster.cores[0].currentStatus().counters.leasesExpired == 1)
  }

  @Test func lateAnswersBoundTheQueue() {
    var shedding = LoadShedding(target: .seconds(1))
    func answer(from arrival: UInt64, at end: UInt64) {
      var batch = ProposalBatch(commands: [], tokens: [], sink: RecordingSink())
      (batch.arrival, batch.backlog) = (at(arrival), 4 << 20)
      shedding.answered(batch, at: at(end))
      shedding.tick(isIdle: false)
    }
    answer(from: 0, at: 500)
    #expect(shedding.admits(backlog: 8 << 20, commands: 1_000) && !shedding.admits(backlog: 9 << 20, commands: 1_000))
    #expect(shedding.admits(backlog: 9 << 20, commands: 9), "a few large writes")
    answer(from: 600, at: 610)
    #expect(shedding.admits(backlog: 60 << 20, commands: 1_000))
    shedding.leaderChanged(at: at(2_000))
    answer(from: 700, at: 2_010)
    #expect(shedding.admits(backlog: 60 << 20, commands: 1_000), "an election says nothing of the speed")
  }
}
