import ClusterHealth
import HealthEvidence
import KubeAPI
import Testing

@Suite struct MachineBoardTests {
  private var board = MachineBoard()

  private mutating func send(_ name: String, at second: Int, _ change: (inout MachineRecord) -> Void = { _ in }) throws
  {
    var record = MachineRecord(name: name)
    record.nodes = [name, name + "-2"]
    change(&record)
    board.receive(try #require(MachineRecord(try Value(json: record.value.json))), at: .seconds(second))
  }

  private func verdict(owing: Set<String> = [], bucket: String? = nil, at second: Int) -> Value {
    var verdict = Verdict()
    board.judge(owing: owing, bucket: bucket, at: .seconds(second), into: &verdict)
    return verdict.value
  }

  private func blamed(_ verdict: Value) -> [String] { verdict["faults"].elements.compactMap { $0["machine"].string } }

  @Test mutating func silenceIsUnknownOnlyWhereARecordIsOwed() throws {
    #expect(verdict(at: 0)["verdict"] == "healthy")
    #expect(verdict(owing: ["a"], at: 0)["headlines"] == ["1 machine does not report"])
    try send("a", at: 10)
    #expect([45, 46].map { verdict(owing: ["a"], at: $0)["verdict"] } == ["healthy", "unknown"])
    #expect(blamed(verdict(owing: ["a"], at: 46)) == ["a"])
    #expect(verdict(at: 46)["verdict"] == "healthy")
  }

  @Test mutating func aFailureOutweighsSilenceAndAStaleOneIsForgotten() throws {
    try send("a", at: 0) { $0.checks = [.init(name: "the process proxy-a", state: .failing, detail: "keeps exiting")] }
    let both = verdict(owing: ["a", "b"], at: 1)
    #expect(both["verdict"] == "failing" && blamed(both) == ["a", "b"])
    #expect(both["faults"][0]["cause"] == "On a, the process proxy-a keeps exiting")
    #expect(verdict(at: 100)["verdict"] == "healthy")
  }

  @Test mutating func aBucketNeedsOneMachineThatUploads() throws {
    let bucket = "s3://backups/prod"
    try send("rehearsal", at: 0)
    #expect(verdict(bucket: bucket, at: 0)["verdict"] == "healthy")
    try send("joined", at: 0) { $0.uploadsBackups = false }
    #expect(verdict(at: 0)["verdict"] == "healthy")
    #expect(verdict(bucket: bucket, at: 0)["headlines"] == ["No machine uploads backups"])
    #expect(verdict(bucket: bucket, at: 0)["verdict"] == "failing")
    #expect(verdict(owing: ["first"], bucket: bucket, at: 0)["verdict"] == "unknown")
    try send("first", at: 0) { $0.uploadsBackups = true }
    #expect(verdict(bucket: bucket, at: 0)["verdict"] == "healthy")
    // Release 0.4 may upload without saying so.
    try send("first", at: 0) { $0.processes = [.init(name: "snapshots", runs: true, restarts: 0, lastError: nil)] }
    #expect(verdict(bucket: bucket, at: 0)["verdict"] == "healthy")
  }

  @Test mutating func whatOthersCannotReachIsBlamedOnceOnItsMachine() throws {
    for name in ["a", "b"] {
      try send(name, at: 0) { $0.checks = [.init(name: "port 80 of c-2", state: .failing, peer: "c-2")] }
    }
    try send("c", at: 0)
    #expect(verdict(at: 1)["headlines"] == ["1 machine is failing"] && blamed(verdict(at: 1)) == ["c"])
  }

  @Test mutating func aFailureAtASharedAddressIsBlamedOnItsWitnessOnlyIfNoMachineIsAtFault() throws {
    let shared = MachineRecord.Check(name: "the virtual IP", state: .failing, isShared: true)
    try send("a", at: 0) { $0.checks = [shared] }
    #expect(blamed(verdict(at: 0)) == ["a"])
    try send("b", at: 0) { $0.checks = [shared, .init(name: "the API server", state: .failing)] }
    #expect(verdict(at: 0)["headlines"] == ["1 machine is failing"] && blamed(verdict(at: 0)) == ["b", "b"])
    #expect(verdict(at: 0)["faults"][2]["cause"] == "On a, the virtual IP fails")
  }

  @Test mutating func aPortIsUnreachedOnlyWhileNoMachineReachesIt() throws {
    func tries(_ states: [Int: MachineRecord.Check.State]) -> (inout MachineRecord) -> Void {
      { $0.checks = states.map { .init(name: "port \($0)", state: $1, peer: "c", port: $0) } }
    }
    try send("a", at: 0, tries([80: .failing, 443: .failing, 6443: .failing]))
    try send("b", at: 10, tries([80: .passing, 443: .skipped, 6443: .failing, 8080: .pending]))
    #expect([11, 40, 50].map { board.unreachedPorts(of: "c", at: .seconds($0)) } == [[443, 6443], [6443], []])
    #expect(board.unreachedPorts(of: "a", at: .seconds(11)).isEmpty)
    var plan = MachinePlan()
    plan.unreachedPorts = [443]
    #expect(MachinePlan(plan.value) == plan)
  }

  @Test mutating func aPendingCheckIsNoHealthAndASkippedOneIsListed() throws {
    try send("a", at: 0) { $0.checks = [.init(name: "DNS", state: .pending)] }
    #expect(verdict(at: 0)["verdict"] == "starting")
    try send("a", at: 0) { $0.checks = ["x", "y"].map { .init(name: $0, state: .skipped, detail: "why") } }
    try send("b", at: 0) { $0.checks = [.init(name: "y", state: .passing)] }
    #expect(verdict(at: 0)["verdict"] == "healthy" && verdict(at: 0)["notChecked"] == [["what": "x", "why": "why"]])
  }

  @Test mutating func anyMachinesBackupsCount() throws {
    try send("b", at: 0) { $0.backupProblems = [.init(headline: "The last backup failed", cause: "disk full")] }
    #expect(verdict(at: 0)["headlines"] == ["The last backup failed"] && blamed(verdict(at: 0)) == ["b"])
  }

  @Test mutating func twoHoldersOfTheVirtualIPFailButATakeoverDoesNot() throws {
    func holds(_ record: inout MachineRecord) { (record.virtualIP, record.holdsVirtualIP) = ("192.0.2.200", true) }
    try send("a", at: 0, holds)
    for second in [4, 14] { try send("b", at: second, holds) }
    #expect(verdict(at: 15)["verdict"] == "healthy" && verdict(at: 15)["virtualIP"]["holders"] == ["b"])
    try send("a", at: 16, holds)
    #expect(verdict(at: 16)["headlines"] == ["The virtual IP is on 2 machines"])
  }

  @Test func aRecordIsBoundedAndAnUnknownStateFails() throws {
    let check: Value = ["name": Value(String(repeating: "x", count: 9_000)), "state": "newer"]
    let record = try #require(MachineRecord(["name": "a", "checks": .array(Array(repeating: check, count: 600))]))
    #expect(record.checks.count == 512 && record.checks[0].name.utf8.count <= 300 && record.checks[0].state == .failing)
    #expect(MachineRecord(["checks": []]) == nil)
  }

  @Test func aRecordThatWasHeldUpOrMeantForAnEarlierServerIsRefused() async {
    let tickets = RecordTickets(instance: 1)
    let ticket = tickets.ticket(at: .seconds(100))
    #expect([99, 100, 116, 117].map { tickets.isValid(ticket, at: .seconds($0)) } == [false, true, true, false])
    #expect(!RecordTickets(instance: 2).isValid(ticket, at: .seconds(100)) && !tickets.isValid(nil, at: .zero))
    var shown: [Value] = []
    let answer = await RecordTickets.deliver(["name": "a"], ticket: "old") { body in
      shown.append(body["ticket"])
      return ["accepted": Value(body["ticket"] == "new"), "ticket": "new"]
    }
    #expect(shown == ["old", "new"] && answer?["accepted"] == true)
  }

  @Test func anotherAgentsHeartbeatVoidsTheMark() {
    let time = "2027-01-01T00:00:00.120000Z"
    var lease: Value = [
      "metadata": ["annotations": MachineMark.annotations(machine: "a", renewTime: time)],
      "spec": ["renewTime": Value(time)],
    ]
    #expect(MachineMark.machine(ofLease: lease) == "a")
    lease["spec"]["renewTime"] = "2027-01-01T00:00:10.120000Z"
    #expect(MachineMark.machine(ofLease: lease) == nil)
  }
}

@Suite struct CheckLedgerTests {
  private func states(_ rounds: [(second: Int, passes: Bool)], mayBeForbidden: Bool = false) -> String {
    var ledger = CheckLedger()
    return rounds.map { second, passes in
      var attempt = Attempt("port", problem: passes ? nil : "refuses")
      attempt.mayBeForbidden = mayBeForbidden
      ledger.take([attempt], at: .seconds(second))
      return ledger.checks[0].state.rawValue
    }.joined(separator: " ")
  }

  @Test func onlyALastingFailureCountsAndOneSuccessEndsIt() {
    #expect(
      states([(0, true), (10, false), (17, false), (18, false), (20, true)])
        == "passing passing passing failing passing")
    #expect(states([(0, false), (2, true), (9, false)]) == "pending passing passing")
    #expect(states([(0, false), (8, false)]) == "pending failing")
  }

  @Test func aPortThatNeverAnsweredMayBeBehindAFirewall() {
    let rounds = [(0, false), (30, false), (40, true), (50, false), (60, false)]
    #expect(states(rounds, mayBeForbidden: true) == "skipped skipped passing passing failing")
  }

  @Test func aPortThatHasAnsweredCountsAlsoAfterItWasNotTriedForAWhile() {
    var (ledger, attempt) = (CheckLedger(), Attempt("port 80 of b", .passed, peer: "b", port: 80))
    attempt.mayBeForbidden = true
    ledger.take([attempt], at: .zero)
    ledger.take([], at: .seconds(10))
    attempt.outcome = .failed("doesn't answer")
    for second in [20, 30] { ledger.take([attempt], at: .seconds(second)) }
    #expect(ledger.checks.map(\.state) == [.failing])
  }

  @Test func anEndpointIsTriedUntilItIsOpen() {
    let endpoint = MachinePlan.Endpoint(address: "10.244.0.2", port: 80, pod: "uid")
    var (plan, ledger) = (MachinePlan(), CheckLedger())
    plan.nodes = [.init(name: "a")]
    (plan.nodes[0].endpoints, plan.nodes[0].pods, plan.balancerPorts) = ([endpoint], [endpoint.address], [8_443])
    plan.nodes[0].peers = [.init(name: "b", address: "192.0.2.2", ports: [80], pods: [])]
    #expect(MachinePlan(plan.value) == plan)
    var attempt = Attempt("endpoint", problem: "refuses")
    attempt.endpoint = endpoint
    for second in [0, 10] { ledger.take([attempt], at: .seconds(second)) }
    #expect(ledger.closedEndpoints == [endpoint.place] && ledger.checks.isEmpty && ledger.remainder(of: plan) == plan)
    attempt.outcome = .passed
    ledger.take([attempt], at: .seconds(20))
    #expect(ledger.closedEndpoints.isEmpty && ledger.remainder(of: plan).nodes[0].endpoints.isEmpty)
  }

  @Test func threeExitsInTwoMinutesAreALoopUntilARunLasts() {
    var history = ProcessHistory()
    history.started(at: .zero)
    let problems = [10, 30, 50].map { second -> String? in
      history.exited(at: .seconds(second), error: "signal 9")
      #expect(history.problem(at: .seconds(second)) != nil)
      history.started(at: .seconds(second))
      return history.problem(at: .seconds(second + 1))
    }
    #expect(problems == [nil, nil, "keeps exiting, last with signal 9"])
    #expect(history.problem(at: .seconds(80)) == nil && history.process(named: "proxy").restarts == 3)
  }
}
