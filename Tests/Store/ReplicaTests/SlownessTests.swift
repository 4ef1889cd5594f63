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

  @Test func aLeaderThatKeepsStandingStillMakesWay() throws {
    let cluster = try CoreCluster(members: 3)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    for _ in 0..<2 { cluster.wait(.milliseconds(1_200)) }
    #expect(cluster.leader == leader)
    cluster.wait(.milliseconds(1_200))
    #expect(cluster.leader != leader && cluster.leader != nil)
  }

  @Test(arguments: [true, false]) func theLeaderClearsTheAlarmOfAMemberThatIsDown(isAutomatic: Bool) throws {
    let cluster = try CoreCluster(members: 3)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    cluster.isolated = [(leader + 1) % 3]
    let alarm = Alarm(.noSpace, member: cluster.cores[(leader + 1) % 3].identity.member)
    cluster.act(leader) {
      $0.change(.setAlarm(alarm, isActive: true, isAutomatic: isAutomatic), token: 1, sink: RecordingSink())
    }
    #expect(cluster.cores[leader].restrictions == .noSpace)
    cluster.tick(80)
    #expect(cluster.cores[leader].restrictions.isEmpty == isAutomatic)
  }

  @Test func lateAnswersBoundTheQueue() {
    var shedding = LoadShedding(target: .seconds(1), now: at(0))
    func admits(_ mebibytes: Int) -> Bool { shedding.admits(behindBytes: mebibytes << 20, commands: 200) }
    for tick in 1...10 as ClosedRange<UInt64> {
      shedding.answered(bytes: 1 << 20, commands: 1)
      shedding.tick(oldest: at(0), now: at(tick * 100))
    }
    #expect(admits(9) && !admits(11))
    #expect(shedding.admits(behindBytes: 60 << 20, commands: 60), "a few large writes")
    shedding.tick(oldest: at(900), now: at(3_000))
    #expect(admits(29) && !admits(31), "the same load through a stall of two seconds")
    shedding.tick(oldest: at(3_090), now: at(3_100))
    #expect(admits(60))
  }
}
