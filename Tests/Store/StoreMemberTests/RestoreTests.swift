import SnapshotStorage
import Testing

@testable import StoreMember

@Suite struct RestoreTests {
  @Test func `a new history begins at the time, or a step beyond what is known if the clock is behind`() {
    let step = RevisionBump.step
    let now: Int64 = 1_800_000_000_000_000
    func start(used: Int64, from revision: Int64, now: Int64) -> Int64 {
      revision + RevisionBump.clearing(used, from: revision, now: now)
    }
    #expect(start(used: 0, from: 100, now: now) == now && start(used: now - 5, from: now - 9, now: now) == now)
    #expect(start(used: now + 7, from: 100, now: now) == now + 7 + step)
    #expect(start(used: 0, from: now, now: now) == now + step)
    // A machine without a hardware clock, half an hour after its boot.
    #expect(start(used: 5_000, from: 100, now: 1_800_000_000) == 5_000 + step)
    #expect([100, now].map(RevisionBump.firstStep) == [step, 1])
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
