import Testing

@testable import StoreMember

@Suite struct ReleasePolicyTests {
  /// A process that keeps all memory until it is released. Sizes are in MiB.
  private struct Member {
    var policy: ReleasePolicy = ReleasePolicy()
    var cpuTime: Duration = .zero
    var resident: Int = 0
    var buffers: Int = 0
    var pinned: Int = 0

    /// - Parameter state: the state's size at a tick.
    mutating func run(seconds: Int, isBusy: Bool = false, state: (Int) -> Int) -> [ReleasePolicy.Action] {
      var actions: [ReleasePolicy.Action] = []
      for tick in 0..<seconds * 4 {
        let used: Int = state(tick) + buffers
        resident = max(resident, used)
        if isBusy { cpuTime += ReleasePolicy.tick }
        let (time, unused): (Duration, Int) = (cpuTime, (resident - used) << 20)
        guard let action = policy.ticked(stateBytes: state(tick) << 20, cpuTime: time, unusedBytes: unused) else {
          continue
        }
        actions.append(action)
        guard action == .release else { continue }
        resident = used + pinned
        policy.released(unusedBytes: pinned << 20)
      }
      return actions
    }
  }

  @Test(arguments: [false, true]) func aStateThatShrankIsReleasedOnceAndRegrowsInLargePages(isBusy: Bool) {
    var member: Member = Member()
    #expect(member.run(seconds: 10, isBusy: true) { $0 * 3 } == [])
    #expect(member.run(seconds: 6, isBusy: isBusy) { _ in 1 } == [.release])
    #expect(member.run(seconds: 600, isBusy: isBusy) { _ in 1 } == [])
    #expect(member.run(seconds: 10, isBusy: true) { $0 * 3 } == [.restoreLargePages])
  }

  @Test(arguments: [1, 3, 10, 300], [false, true]) func periodicCompactionsReleaseNothing(period: Int, isBusy: Bool) {
    var member: Member = Member()
    #expect(member.run(seconds: 1_000, isBusy: isBusy) { 10 + $0 % (period * 4) * 8 } == [])
  }

  @Test func buffersAreReleasedWhenTheLoadEnds() {
    var member: Member = Member(resident: 160, buffers: 100)
    #expect(member.run(seconds: 60, isBusy: true) { _ in 1 } == [])
    #expect(member.run(seconds: 60) { _ in 1 } == [.release])
    member.buffers = 0
    #expect(member.run(seconds: 3) { _ in 1 } == [.release])
  }

  @Test func pinnedPagesAreTriedAgainOnlyWhenTheirRecordsAreGone() {
    var member: Member = Member(resident: 500, pinned: 400)
    #expect(member.run(seconds: 600) { _ in 10 } == [.release])
    #expect(member.run(seconds: 600) { _ in 1 } == [.release])
  }
}
