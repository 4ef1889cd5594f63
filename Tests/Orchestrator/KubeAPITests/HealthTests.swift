import ClusterHealth
import KubeAPI
import KubeYAML
import Testing

@Suite struct HealthTests {
  private static func object(
    _ kind: String, _ name: String, owner: String? = nil, at second: Int64 = 0, _ rest: String = "{}"
  ) throws -> Value {
    var object = try YAML.document(in: Array(rest.utf8))
    object["kind"] = Value(kind)
    object["metadata"] = [
      "name": Value(name), "uid": Value(name), "creationTimestamp": Value(Timestamp(secondsSinceEpoch: second)),
    ]
    if let owner { object["metadata"]["ownerReferences"] = [["uid": Value(owner), "controller": true]] }
    return object
  }

  private func verdict(_ objects: [Value], after seconds: Int64 = 10) -> String {
    var verdict = Verdict()
    verdict.add(
      applications: Trouble.find(
        workloads: objects.filter { $0["kind"] != "Pod" }.map(Workload.init),
        pods: objects.filter { $0["kind"] == "Pod" }.map { PodHealth(PodView($0)) },
        now: Timestamp(secondsSinceEpoch: seconds)))
    let names = verdict.value["applications"]["items"].elements.map { $0["name"].string ?? "" }
    return ([verdict.value["verdict"].string ?? ""] + names).joined(separator: " ")
  }

  private func deployment(ready: Int, pod status: String) throws -> [Value] {
    try [
      Self.object("Deployment", "web", "{spec: {replicas: 1}, status: {readyReplicas: \(ready)}}"),
      Self.object("ReplicaSet", "web-1", owner: "web", "{spec: {replicas: 1}}"),
      Self.object("Pod", "web-1-a", owner: "web-1", "{spec: {restartPolicy: Always}, status: \(status)}"),
    ]
  }

  @Test func aPodThatStaysUnreadyFailsItsWorkload() throws {
    let objects = try deployment(ready: 0, pod: "{phase: Running}")
    #expect(verdict(objects) == "starting web" && verdict(objects, after: 121) == "failing web")
  }

  @Test func aReplacedPodIsNoTroubleButACrashingRolloutIs() throws {
    #expect(verdict(try deployment(ready: 1, pod: "{phase: Failed, reason: Evicted}")) == "healthy")
    let crashing = "{phase: Running, containerStatuses: [{state: {waiting: {reason: CrashLoopBackOff}}}]}"
    #expect(verdict(try deployment(ready: 1, pod: crashing)) == "failing web")
    #expect(verdict([try Self.object("Pod", "bare", "{status: {phase: Failed}}")]) == "failing bare")
  }

  @Test func aWorkloadWithoutPodsIsATroubleUnlessItWantsNone() throws {
    let set = try Self.object("StatefulSet", "db", "{spec: {replicas: 1}}")
    #expect(verdict([set]) == "starting db" && verdict([set], after: 121) == "failing db")
    #expect(verdict([try Self.object("StatefulSet", "db", "{spec: {replicas: 0}}")], after: 121) == "healthy")
  }

  @Test func theNewestFinishedRunOfACronJobCounts() throws {
    let failed = try Self.object("Job", "a", owner: "cron", "{status: {conditions: [{type: Failed, status: 'True'}]}}")
    #expect(verdict([failed]) == "failing a")
    #expect(verdict([failed, try Self.object("Job", "b", owner: "cron", at: 5)]) == "failing a", "b may fail too")
    let done = "{status: {conditions: [{type: Complete, status: 'True'}]}}"
    #expect(verdict([failed, try Self.object("Job", "b", owner: "cron", at: 5, done)]) == "healthy")
  }

  private static func time(_ second: Int64) -> String { "'\(Timestamp(secondsSinceEpoch: second))'" }

  @Test func anApplicationThatKeepsCrashingFailsAlsoWhileItRuns() throws {
    func crashed(times: Int, reason: String = "Error", code: Int = 1) throws -> [Value] {
      let run = "{exitCode: \(code), reason: \(reason), startedAt: \(Self.time(0)), finishedAt: \(Self.time(50))}"
      let container = "{restartCount: \(times), state: {running: {}}, lastState: {terminated: \(run)}}"
      return try deployment(
        ready: 1, pod: "{conditions: [{type: Ready, status: 'True'}], containerStatuses: [\(container)]}")
    }
    #expect(
      try [60, 349, 350].map { verdict(try crashed(times: 2), after: $0) } == ["failing web", "failing web", "healthy"])
    #expect(try verdict(crashed(times: 1), after: 60) == "healthy")
    #expect(try verdict(crashed(times: 2, reason: "Unknown"), after: 60) == "healthy")
    // Two changes of the image explain two stops, but neither an error nor further stops.
    for (times, code, expected) in [(2, 0, "healthy"), (2, 1, "failing web"), (4, 0, "failing web")] {
      var objects = try crashed(times: times, code: code)
      objects[2]["metadata"]["generation"] = 3
      #expect(verdict(objects, after: 60) == expected)
    }
  }

  @Test(arguments: [
    "state: {terminated: RUN}", "state: {waiting: {reason: CrashLoopBackOff}}, lastState: {terminated: RUN}",
  ])
  func aContainerThatStoppedWithItsMachineGetsTheTimeOfAStart(status: String) throws {
    func stopped(_ reason: String) throws -> [Value] {
      let container = status.replacing("RUN", with: "{exitCode: 137, reason: \(reason)}")
      return try deployment(ready: 0, pod: "{phase: Running, containerStatuses: [{name: a, \(container)}]}")
    }
    let lost = try stopped("ContainerStatusUnknown")
    #expect(verdict(lost) == "starting web" && verdict(lost, after: 121) == "failing web")
    #expect(try verdict(stopped("Error")) == "failing web")
    var pod = lost[2]
    pod["spec"]["nodeName"] = "one"
    #expect(PodCause(PodView(pod), events: []).text == "Container a ended unseen, as when its machine stops.")
  }

  @Test func aSlowStartThatTheUserAllowedRaisesNoAlarm() throws {
    let running = "[{name: a, state: {running: {startedAt: \(Self.time(0))}}}]"
    let probe = "{name: a, startupProbe: {periodSeconds: 10, failureThreshold: 60}}"
    let probed = try Self.object(
      "Pod", "a", "{spec: {containers: [\(probe)]}, status: {containerStatuses: \(running)}}")
    #expect(verdict([probed], after: 700) == "starting a" && verdict([probed], after: 721) == "failing a")
    #expect(
      verdict([try Self.object("Pod", "a", "{status: {initContainerStatuses: \(running)}}")], after: 9_000)
        == "starting a")
    let progress = "[{type: Progressing, status: 'True', lastUpdateTime: \(Self.time(8_990))}]"
    let recreated = try Self.object("Deployment", "web", "{spec: {replicas: 1}, status: {conditions: \(progress)}}")
    #expect(verdict([recreated], after: 9_000) == "starting web")
  }

  @Test func theClustersOwnFaultsCount() throws {
    var verdict = Verdict()
    let lease = AnyObjectView(
      try Self.object("Lease", "kube-scheduler", "{spec: {leaseDurationSeconds: 15, renewTime: \(Self.time(0))}}"))
    var namespace = try Self.object("Namespace", "shop")
    namespace["metadata"]["deletionTimestamp"] = Value(Timestamp(secondsSinceEpoch: 0))
    let faults: [ClusterFault?] = [
      .ofLeader(lease, now: Timestamp(secondsSinceEpoch: 20)), .ofLeader(lease, now: Timestamp(secondsSinceEpoch: 21)),
      .ofPodNetwork(["a": ["lost"]]), .ofPodNetwork(["a": ["b"], "b": [], "c": ["b"]]),
      .ofPodNetwork(["a": ["b"], "b": ["a"]]),
      .ofNamespace(AnyObjectView(namespace), now: Timestamp(secondsSinceEpoch: 300)),
      .ofNamespace(AnyObjectView(namespace), now: Timestamp(secondsSinceEpoch: 301)),
    ]
    verdict.add(faults: faults.compactMap(\.self))
    #expect(
      verdict.value["headlines"].strings == [
        "No scheduler is working", "1 node does not answer", "The pod network is cut",
        "The deletion of the namespace shop is stuck",
      ])
  }

  @Test func theStoreTheNodesAndTheBackupsCount() {
    var verdict = Verdict()
    verdict.add(store: [["role": "leaderless"], ["role": "silent"]])
    verdict.add(nodes: [("a", "Unknown", false, []), ("b", "True", true, [])])
    verdict.add(backups: ["overdue": true])
    #expect(
      verdict.value["headlines"].strings == [
        "The store has no leader", "1 store member does not answer", "1 node is not ready", "A backup is overdue",
      ])
  }

  @Test(arguments: [
    ("{waiting: {reason: ContainerCreating}}", "FailedMount", "no such ConfigMap", "no such ConfigMap"),
    (
      "{running: {}}", "Unhealthy", "Readiness probe failed: 500",
      "Container a is not ready. Readiness probe failed: 500"
    ),
    ("{terminated: {exitCode: 137}}", "Pulled", "", "Container a was killed by signal 9."),
    (
      "{terminated: {exitCode: 137}}", "Killing", "Container a failed liveness probe",
      "Container a was killed because it failed its liveness probe."
    ),
    (
      "{terminated: {exitCode: 137, reason: OOMKilled}}", "Killing", "Container a failed liveness probe",
      "Container a ran out of memory."
    ),
  ])
  func theCauseComesFromStatusAndEvents(state: String, reason: String, message: String, cause: String) throws {
    let pod = try Self.object(
      "Pod", "a", "{spec: {nodeName: a}, status: {containerStatuses: [{name: a, state: \(state)}]}}")
    let event: Value = ["type": "Warning", "reason": Value(reason), "message": Value(message)]
    #expect(PodCause(PodView(pod), events: [event]).text == cause)
  }
}
