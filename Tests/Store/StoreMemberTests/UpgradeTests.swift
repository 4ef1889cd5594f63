import Primitives
import Replica
import Testing

@testable import StoreMember

@Suite struct UpgradeTests {
  @Test func `the hold counts from the last member's upgrade`() {
    var status = UpgradeStatus()
    func until(level: UInt16 = 6, pending: UInt16?, upgrade: UInt64, at now: Int64) -> Int64? {
      status.observe(
        level: FeatureLevel(level), pending: pending.map { FeatureLevel($0) }, lastUpgrade: LogIndex(upgrade),
        hold: .seconds(1_000), at: now)
      return status.until
    }
    #expect(until(pending: nil, upgrade: 0, at: 1) == nil)
    #expect(until(pending: 7, upgrade: 20, at: 10) == 1_010)
    #expect(until(pending: 7, upgrade: 0, at: 50) == 1_010, "a restart doesn't prolong it")
    _ = until(pending: nil, upgrade: 30, at: 60)
    #expect(until(pending: 7, upgrade: 40, at: 70) == 1_070, "a member went back, and forward again")
    #expect(status.summary.hasPrefix("you can go back to release 0.2.3 until 1970-01-01T00:17:50Z"))
    #expect(until(level: 7, pending: nil, upgrade: 40, at: 80) == nil)
  }

  @Test func `a restart waits only if the quorum needs the member, and waiting can help`() {
    func refused(voters: Int) -> [Int] {
      (0..<voters).filter { RestartCheck.losesQuorum(voters: voters, soundOthers: $0) }
    }
    #expect((1...5).map(refused) == [[], [], [1], [2], [2]])
  }
}
