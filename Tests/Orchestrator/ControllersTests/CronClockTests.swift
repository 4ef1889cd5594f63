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

  @Test(arguments: [(KubernetesVersion.v136, 0), (.v137, 1)])
  func `a Job that exists for the due time becomes active`(version: KubernetesVersion, active: Int) {
    let last: Value = Value(Timestamp(secondsSinceEpoch: 60))
    let cron: Value = [
      "metadata": ["name": "c"], "spec": ["schedule": "* * * * *"], "status": ["lastScheduleTime": last],
    ]
    let job: JobView = JobView(["metadata": ["name": "c-2", "uid": "1"]])
    let plan: CronJobPlan = .decide(
      AnyObjectView(cron), jobs: [job], version: version, now: Timestamp(secondsSinceEpoch: 130), offset: { _, _ in 0 })
    #expect(plan.create == nil && plan.status["active"].elements.count == active)
  }

  @Test func `the history goes by start times, and a long pause is reported`() throws {
    let cron = try Value(
      json: """
        {"spec": {"schedule": "@hourly", "successfulJobsHistoryLimit": 1},
         "status": {"lastScheduleTime": "1970-01-01T00:00:00Z", "active": [{"uid": "started"}]}}
        """)
    var jobs = (["never", "started"] as [Value]).map { name -> Value in
      ["metadata": ["name": name, "uid": name], "status": ["conditions": [["type": "Complete", "status": "True"]]]]
    }
    let now = Timestamp(secondsSinceEpoch: 101 * 3_600)
    for field in ["startTime", "completionTime"] { jobs[1]["status"][field] = Value(now) }
    let plan = CronJobPlan.decide(AnyObjectView(cron), jobs: jobs.map(JobView.init), now: now) { _, _ in 0 }
    #expect(plan.delete + plan.events.map(\.reason) == ["started", "TooManyMissedTimes"])
    #expect(plan.status["lastSuccessfulTime"].timestamp == now)
  }
}
