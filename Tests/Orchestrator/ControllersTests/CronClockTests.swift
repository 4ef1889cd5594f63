import KubeAPI
import Testing

@testable import Controllers

@Suite struct CronClockTests {
  @Test(arguments: [(60, []), (7_200, ["ClockSetBack"])])
  func aClockThatWasSetBackIsReported(seconds: Int, reasons: [String]) {
    let last = Timestamp(secondsSinceEpoch: 1_800_000_000)
    let cron: Value = ["spec": ["schedule": "* * * * *"], "status": ["lastScheduleTime": Value(last)]]
    let plan = CronJobPlan.decide(AnyObjectView(cron), jobs: [], now: last.adding(.seconds(-seconds))) { _, _ in 0 }
    #expect(plan.create == nil && plan.events.map(\.reason) == reasons)
  }
}
