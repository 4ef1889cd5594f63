import ClusterHealth
import HealthEvidence
import KubeAPI
import Testing

private func time(_ second: Int64) -> Timestamp { Timestamp(secondsSinceEpoch: 1_000_000 + second) }

@Suite struct OwnClockTests {
  @Test func aWritesAgeFollowsFromItsRevision() {
    var timeline = WriteTimeline()
    for (revision, second) in [(10, 100), (10, 102), (20, 104), (30, 106)] {
      timeline.reached(Int64(revision), at: .seconds(second))
    }
    let ages = [5, 11, 20, 21, 31].map { timeline.age(of: $0, at: .seconds(110)) }
    #expect(ages.map(\.age) == [10, 6, 6, 4, 0].map { .seconds($0) })
    #expect(ages.map(\.isExact) == [false, true, true, true, true])
    timeline.reached(7, at: .seconds(120))
    #expect(timeline.age(of: 5, at: .seconds(121)) == (.seconds(1), false), "the store was restored")
  }

  @Test(arguments: [-86_400, -40, 40, 86_400] as [Int64])
  func aLeadersClockDoesNotMatter(lead: Int64) {
    let lease = AnyObjectView(["metadata": ["name": "kube-scheduler"], "spec": ["renewTime": Value(time(lead))]])
    let verdicts = [(2, true), (21, true), (2, false), (21, false)].map { age, wasSeen in
      var verdict = Verdict()
      verdict.add(faults: [ClusterFault.ofLeader(lease, age: .seconds(age), wasSeenRenewed: wasSeen)].compactMap { $0 })
      return verdict.value["verdict"]
    }
    #expect(verdicts == ["healthy", "failing", "unknown", "failing"])
  }

  @Test func aSupervisedLeaseIsNoFaultUntilItIsFreedOrOverdue() {
    var long: Value = ["metadata": ["name": "kube-scheduler"], "spec": ["holderIdentity": "a"]]
    var withoutElection: Value = long
    SupervisedLease.makeLong(&long, machine: "m")
    SupervisedLease.endElection(&withoutElection, machine: "m")
    let cases: [(Value, Int)] = [
      (long, 100), (long, 186), (SupervisedLease.released(long), 21), (withoutElection, 9_999),
    ]
    let faults: [Bool] = cases.map {
      ClusterFault.ofLeader(AnyObjectView($0), age: .seconds($1), wasSeenRenewed: false) != nil
    }
    #expect(faults == [false, true, true, false])
  }

  @Test(arguments: [-86_400, -280, 280, 86_400] as [Int64])
  func aPodGetsItsTwoMinutesWhateverItsNodesClockSays(lead: Int64) {
    let ready: Value = ["type": "Ready", "status": "False", "lastTransitionTime": Value(time(lead))]
    let pod = PodHealth(PodView(["metadata": ["name": "a"], "status": ["phase": "Running", "conditions": [ready]]]))
    for (written, known) in [(60, Duration.seconds(lead)), (0, nil)] as [(Int64, Duration?)] {
      let rebased = pod.rebased(written: time(written), lead: known)
      #expect([119, 121].map { rebased.state(at: time($0)) } == [.waiting, .failing])
    }
  }

  @Test func aCrashUnderAClockThatWasAheadIsForgottenAsAnyOther() {
    let run: Value = ["exitCode": 1, "startedAt": Value(time(86_400)), "finishedAt": Value(time(86_401))]
    let status: Value = ["restartCount": 2, "state": ["running": [:]], "lastState": ["terminated": run]]
    let pod = PodView(["status": ["conditions": [["type": "Ready", "status": "True"]], "containerStatuses": [status]]])
    let rebased = PodHealth(pod).rebased(written: time(0), lead: .zero)
    #expect([299, 301].map { Trouble.find(workloads: [], pods: [rebased], now: time($0)).count } == [1, 0])
  }

  @Test func theStoreNeedsExactlyOneLeaderWhomAllKnow() {
    #expect(Verdict.problems(ofStore: [["role": "leader"], ["role": "leader"]]) == ["The store has 2 leaders"])
    #expect(
      Verdict.problems(ofStore: [["role": "leader"], ["role": "leaderless"]]) == ["1 store member has lost the leader"])
  }
}

@Suite struct RefusalTests {
  private func level(
    _ reason: String, saying message: String = "", times: Int = 1, over span: Int64 = 0, age: Int = 0,
    isOwn: Bool = true
  ) -> String {
    let event: Value = [
      "involvedObject": ["kind": "Service", "namespace": "shop", "name": "web"], "reason": Value(reason),
      "count": Value(times), "firstTimestamp": Value(time(0)), "lastTimestamp": Value(time(span)),
      "eventTime": isOwn ? Value(time(0)) : .null, "message": Value(message),
    ]
    let (trouble, warning) = Refusal.judge(event, age: .seconds(age))
    return trouble != nil ? "failing" : warning != nil ? "warning" : "nothing"
  }

  @Test func aReasonThatNobodyListedStillReachesTheVerdict() {
    #expect(Refusal.mayCount(kind: "Widget", reason: "New"))
    #expect(level("New") == "warning" && level("New", times: 3, over: 30) == "failing")
    #expect(level("New", times: 3, over: 3_600) == "warning", "a reminder is no retry")
    #expect(level("New", times: 3, over: 30, age: 331) == "nothing")
  }

  @Test func theRemovalOfANodeDoesNotMakeItsPodsServicesFail() {
    let reason = "FailedToUpdateEndpointSlices"
    #expect(level(reason, saying: "skipping Pod p for Service shop/web: Node n Not Found", times: 5) == "warning")
    #expect(level(reason, saying: "a webhook denied the request", times: 5) == "failing")
  }

  @Test func aRefusalOfTheObjectItselfStandsButAnotherProgramsDoesNotCount() {
    #expect(level("NodePortReserved", age: 3_000) == "failing")
    #expect(level("NodePortInUse") == "failing" && level("NodePortInUse", age: 331) == "nothing")
    #expect(level("ProvisioningFailed", isOwn: false) == "nothing")
  }

  @Test func onlyACurrentTemplateMakesAServiceIdle() {
    var object: Value = ["kind": "ReplicaSet", "spec": ["template": ["metadata": ["labels": ["app": "web"]]]]]
    #expect(Workload(object).isSelected(by: ["app": "web"]) && !Workload(object).isSelected(by: ["app": "wbe"]))
    object["metadata"]["ownerReferences"] = [["uid": "deployment", "controller": true]]
    #expect(!Workload(object).isSelected(by: ["app": "web"]))
  }
}
