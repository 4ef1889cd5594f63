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
    #expect(JobPlan.decide(job, pods: pods.map(PodView.init), now: now).create == expected.created)
  }
}
