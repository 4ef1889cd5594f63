import ClusterPlan
import Testing

@Suite struct WaitPlanTests {
  /// The process is idle in every second, in every tenth second, or never.
  @Test(arguments: [(1, 60), (10, 600), (10_000, 1_800)])
  func onlyIdleTimeCounts(idleEvery: Int, end: Int) {
    var plan = WaitPlan(idleTimeout: .seconds(60))
    let last = (1...4_000).first { plan.notReady(at: .seconds($0), isBusy: $0 % idleEvery != 0) == .giveUp }
    #expect(last == end && plan.isSlow == (idleEvery > 1))
  }

  @Test func aWaitForOtherMachinesIsReportedAndNeverEnds() {
    var plan = WaitPlan(idleTimeout: nil)
    let times = (1...2_000).filter { plan.notReady(at: .seconds($0), isBusy: false) != .wait }
    #expect(times == [10, 20, 40, 80, 160, 320, 620, 920, 1_220, 1_520, 1_820])
  }
}
