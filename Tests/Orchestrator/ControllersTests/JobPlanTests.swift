import KubeAPI
import Testing

@testable import Controllers

@Suite struct JobPlanTests {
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
