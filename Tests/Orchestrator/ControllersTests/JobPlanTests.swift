import KubeAPI
import Testing

@testable import Controllers

@Suite struct JobPlanTests {
  @Test(arguments: [false, true])
  func `a Job completes after its start, also if it is suspended or the clock was set back`(isSuspended: Bool) throws {
    let job = JobView([
      "spec": ["completions": 1, "suspend": Value(isSuspended)],
      "status": ["succeeded": 1, "startTime": Value(Timestamp(secondsSinceEpoch: 200))],
    ])
    let status = JobPlan.decide(job, pods: [], now: Timestamp(secondsSinceEpoch: 100)).status
    let start = try #require(status["startTime"].timestamp)
    #expect(status["completionTime"].timestamp == start)
  }

  @Test func `an index that has succeeded is no longer listed as failed`() {
    let job = JobView([
      "spec": ["completionMode": "Indexed", "completions": 4, "backoffLimitPerIndex": 0],
      "status": ["completedIndexes": "1", "failedIndexes": "1,2"],
    ])
    #expect(JobPlan.decide(job, pods: [], now: Timestamp(secondsSinceEpoch: 100)).status["failedIndexes"] == "2")
  }

  @Test(arguments: [("3", 3), ("-1", 0), ("2147483648", 0), ("9223372036854775807", 0)])
  func `a failure count that no controller wrote counts as none`(text: String, expected: Int) {
    let pod = PodView(["metadata": ["annotations": ["batch.kubernetes.io/job-index-failure-count": Value(text)]]])
    #expect(JobPods.failures(ofIndexIn: pod) == Int64(expected))
  }

  @Test(arguments: [("Failed", []), ("TerminatingOrFailed", [1])] as [(String, [Int64?])], [false, true])
  func `a second pod of an index counts against the parallelism if the Job waits for pods to end`(
    expected: (policy: String, created: [Int64?]), isTerminating: Bool
  ) {
    let job = JobView([
      "metadata": ["name": "batch"],
      "spec": [
        "completionMode": "Indexed", "completions": 4, "parallelism": 2, "backoffLimit": 6,
        "podReplacementPolicy": Value(expected.policy),
      ],
    ])
    var pods = ["first", "second"].map { name -> Value in
      [
        "metadata": [
          "name": Value(name), "uid": Value(name), "annotations": ["batch.kubernetes.io/job-completion-index": "0"],
        ],
        "status": ["phase": "Running"],
      ]
    }
    if isTerminating { pods[1]["metadata"]["deletionTimestamp"] = "2020-01-01T00:00:00Z" }
    let now = Timestamp(secondsSinceEpoch: 1_900_000_000)
    #expect(
      JobPlan.decide(job, pods: pods.map(PodView.init), now: now).create == (isTerminating ? expected.created : []))
  }

  @Test func `successes that the status has no room for yet are not run again`() {
    let pods = (0..<510).map {
      PodView([
        "metadata": ["uid": Value("\($0)"), "finalizers": [Value(JobPlan.finalizer)]], "status": ["phase": "Succeeded"],
      ])
    }
    let plan = JobPlan.decide(
      JobView(["spec": ["completions": 511, "parallelism": 511]]), pods: pods, now: Timestamp(secondsSinceEpoch: 0))
    #expect([plan.release.count, plan.create.count] == [500, 1])
  }

  @Test func `a long name keeps its index`() {
    let job = JobView(["metadata": ["name": Value(String(repeating: "a", count: 60))]])
    let name = JobPods.pod(of: job, index: 12, pods: [])["metadata"]["generateName"].string
    #expect(name == String(repeating: "a", count: 54) + "-12-")
  }

  @Test(arguments: [("", ""), ("batch/v1", "work"), ("other.test/v1", nil)] as [(String, String?)])
  func `orphans are tracked, but not the pods of another API's Job`(version: String, job: String?) {
    var pod: Value = ["metadata": ["finalizers": [Value(JobPlan.finalizer)]]]
    let owner: Value = ["apiVersion": Value(version), "kind": "Job", "name": "work", "uid": "1", "controller": true]
    if !version.isEmpty { pod["metadata"]["ownerReferences"] = [owner] }
    #expect(JobController.trackingJob(of: AnyObjectView(pod)) == job)
  }

  @Test(
    arguments: [("Complete", 10, 50), ("Failed", 70, 0), ("Complete", -5, 65), ("FailureTarget", 70, nil)]
      as [(String, Int, Int64?)])
  func `the time to live counts from the final condition`(type: String, age: Int, left: Int64?) {
    let end = Timestamp(secondsSinceEpoch: 1_000)
    var job: Value = ["spec": ["ttlSecondsAfterFinished": 60]]
    job.setCondition(type, status: "True", reason: "", message: "", now: end)
    #expect(JobTTLController.secondsLeft(JobView(job), now: end.adding(.seconds(age))) == left)
  }

  @Test func `running pods count as active during a back-off`() {
    let now = Timestamp(secondsSinceEpoch: 100)
    let pods = (["Running", "Failed"] as [Value]).map {
      PodView(["metadata": ["creationTimestamp": Value(now)], "status": ["phase": $0]])
    }
    let plan = JobPlan.decide(JobView(["spec": ["parallelism": 2]]), pods: pods, now: now)
    #expect([plan.checkAgainAfter, plan.status["active"].integer] == [10, 1])
  }

  @Test func `only another controller's name delegates a Job`() {
    let names: [Value] = [nil, "kubernetes.io/job-controller", "example.com/queue"]
    #expect(names.map { JobView(["spec": ["managedBy": $0]]).isManagedElsewhere } == [false, false, true])
  }
}
