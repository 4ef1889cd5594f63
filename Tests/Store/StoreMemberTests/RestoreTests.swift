import SnapshotStorage
import Testing

@testable import StoreMember

@Suite struct RestoreTests {
  @Test func `a restore skips the revisions of all earlier restores`() {
    let step = RevisionBump.step
    #expect(
      [90, 5_000, step + 5_000, 2 * step + 7].map { RevisionBump.clearing($0, from: 100) }
        == [1, 1, 2, 3].map { $0 * step })
  }

  @Test func `a trial restore comes daily, after a change of keys, and sooner after a failure`() {
    var schedule = TrialSchedule(retention: .seconds(86_400), earlier: nil)
    func due(_ keys: String, _ times: Int64...) -> [Bool] { times.map { schedule.isDue(keys: keys, at: $0) } }
    let report = VerificationReport(history: nil, revision: 1, time: "1970-01-01T00:00:55Z", keys: 1, warnings: [])
    #expect(due("h a", 0, 59, 60) == [false, false, true])
    schedule.ended(.restored(report), keys: "h a", at: 60)
    #expect(due("h a", 86_459, 86_460) == [false, true])
    #expect(due("h b", 100, 160) == [false, true])
    schedule.ended(.failed("damaged"), keys: "h b", at: 160)
    #expect(due("h b", 279, 280) == [false, true])
    #expect(schedule.verification?.restorable == 55 && schedule.verification?.error == "damaged")
    #expect(due("other b", 300) == [false] && schedule.verification == nil)
  }
}
