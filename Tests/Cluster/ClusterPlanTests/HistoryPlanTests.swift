import ClusterPlan
import Primitives
import Testing

/// The original served until 900, and the restored cluster first started at 1,000.
@Suite struct HistoryPlanTests {
  static func claim(
    _ kind: HistoryClaim.Kind, _ id: String, since: Int64 = 0, after ancestors: [String] = []
  ) -> HistoryClaim {
    var claim = HistoryClaim(kind)
    (claim.id, claim.storeCluster, claim.since, claim.ancestors) = (id, "store-" + id, since, ancestors)
    return claim
  }

  static func original(servedUntil end: Int64? = 900) -> HistoryClaim {
    var claim = claim(.original, "o")
    claim.served = [.init(from: 100, until: end)]
    return claim
  }

  static let restored = claim(.replacement, "r", since: 1_000, after: ["o"])

  func plan(_ claim: HistoryClaim, lastWrite: Int64? = nil) -> HistoryPlan {
    var record = HistoryRecord()
    record.claim = claim
    return HistoryPlan(record, storeCluster: claim.storeCluster, lastWrite: lastWrite)
  }

  @Test func oneOfTwoRestoresThatStartTogetherWins() {
    let twin = Self.claim(.replacement, "s", since: 1_000, after: ["o"])
    #expect(twin.replaces(Self.restored) && !Self.restored.replaces(twin))
  }

  @Test func aRestoreLetsThoseStartFirstThatAreAheadOrCannotHearIt() {
    #expect(restore(nil, []).restoresAhead(of: "bb", calls: ["b": true, "c": true, "spare": true]) == ["b", "spare"])
    #expect(restore(.forced, []).restoresAhead(of: "a", calls: ["b": true, "c": false]) == ["c"])
    #expect(restore(.rehearsal, []).restoresAhead(of: "z", calls: ["b": false]).isEmpty)
  }

  @Test func aRestoreKnowsTheRevisionOfOneThatServes() {
    var serving = Self.restored
    serving.revision = 1_000_000_400
    #expect(restore(.forced, [answer("b", serving.shared)]).claim.revision == 1_000_000_400)
  }

  @Test func aRestoreWhoseAPIServerHadNotStartedYieldsToALaterOne() {
    var plan = HistoryPlan(restore(nil, []), storeCluster: "store-n", lastWrite: nil)
    plan.observed([], peers: [], now: 998)
    plan.checked(hasQuorum: true, now: 999)
    plan.record.isFresh = false
    plan.checked(hasQuorum: true, now: 1_001)
    plan.observed([answer("b", Self.restored)], peers: [], now: 1_001)
    #expect(plan.record.replacedBy?.id == "r")
  }

  /// A machine of the original that has served from 100 to `end` without a pause.
  func serving(until end: Int64) -> HistoryPlan {
    var plan = plan(Self.claim(.original, "o"))
    for time in [100, end] { plan.checked(hasQuorum: true, now: time) }
    return plan
  }

  func answer(_ url: String, _ claim: HistoryClaim?, quorum: Bool = true, lead: Int64 = 0) -> ServerAnswer {
    ServerAnswer(url: url, claim: claim, hasQuorum: quorum, clockLead: lead)
  }

  func restore(_ wanted: HistoryClaim.Kind?, _ answers: [ServerAnswer], after: [HistoryClaim] = []) -> HistoryRecord {
    HistoryRecord(restoring: wanted, id: "n", after: after, servers: ["b", "c"], answers: answers)
  }

  // MARK: Restoring

  @Test func aRestoreRehearsesOnlyBesideAClusterInUse() {
    #expect(restore(nil, []).claim.kind == .replacement)
    #expect(restore(nil, [answer("b", Self.original(), quorum: false)]).claim.kind == .replacement)
    #expect(restore(nil, [answer("b", Self.claim(.rehearsal, "x"))]).claim.kind == .replacement)
    #expect(restore(nil, [answer("b", Self.original())]).claim.kind == .rehearsal)
    #expect(restore(nil, [answer("b", nil)]).claim.kind == .rehearsal)
    #expect(restore(.forced, [answer("b", Self.original())]).claim.kind == .forced)
    #expect(restore(.rehearsal, []).claim.kind == .rehearsal)
  }

  @Test(arguments: [(nil, .rehearsal), (.forced, .forced)] as [(HistoryClaim.Kind?, HistoryClaim.Kind)])
  func anOriginalThatServesAtTheFirstStartCountsToo(wanted: HistoryClaim.Kind?, kind: HistoryClaim.Kind) {
    for theirs in [Self.original(), nil] {
      var plan = HistoryPlan(restore(wanted, []), storeCluster: "store-n", lastWrite: nil)
      plan.observed([answer("b", theirs)], peers: [], now: 1_000)
      #expect(plan.record.claim.kind == kind && plan.record.claim.since == 1_000)
      #expect(plan.record.yieldsVirtualIP == (kind == .forced))
    }
  }

  @Test func theLaterOfTwoRestoresReplacesTheOther() {
    let unaware = Self.claim(.replacement, "s", since: 2_000, after: ["o"])
    #expect(unaware.replaces(Self.restored) && !Self.restored.replaces(unaware))
    // This machine's clock is behind, but it knew of the first restore.
    var late = HistoryPlan(restore(nil, [], after: [Self.restored]), storeCluster: "store-n", lastWrite: nil)
    late.observed([], peers: [], now: 500)
    #expect(late.record.claim.since > Self.restored.since && late.record.claim.ancestors == ["o", "r"])
    #expect(late.record.claim.replaces(Self.restored) && !Self.restored.replaces(late.record.claim))
  }

  // MARK: Standing down

  @Test func aMachineThatReturnsStandsDownBeforeItServes() {
    var withoutID = HistoryClaim()
    withoutID.storeCluster = "store-o"
    for own in [Self.original(), withoutID] {
      var plan = plan(own)
      #expect(plan.observed([answer("a", Self.restored)], peers: ["a", "c"], now: 1_100) == ["a"])
      #expect(plan.record.replacedBy == .init(id: "r", server: "a", since: 1_000))
    }
  }

  @Test func machinesThatReturnedWhileTheRestoredOneWasOffStandDown() {
    var plan = plan(Self.original(servedUntil: nil), lastWrite: 900)
    plan.checked(hasQuorum: true, now: 1_200)
    plan.observed([answer("a", Self.restored), answer("c", plan.record.claim)], peers: ["a", "c"], now: 1_300)
    #expect(plan.record.replacedBy != nil)
  }

  @Test func aClusterThatKeptServingGoesOnForGood() {
    var plan = serving(until: 1_100)
    plan.observed([answer("x", Self.restored)], peers: [], now: 1_100)
    #expect(plan.record.replacedBy == nil && plan.record.claim.isSplit && !plan.record.yieldsVirtualIP)
    plan.stopped()
    var next = HistoryPlan(plan.record, storeCluster: "store-o", lastWrite: nil)
    next.observed([answer("x", Self.restored)], peers: [], now: 5_000)
    #expect(next.record.replacedBy == nil)
  }

  @Test func aMachineThatHasJustLostItsQuorumReportsNoSplitBeforeItStandsDown() {
    var plan = serving(until: 995)
    for (time, standsDown) in [(1_005, false), (1_020, true)] as [(Int64, Bool)] {
      plan.checked(hasQuorum: false, now: time)
      plan.observed([answer("x", Self.restored)], peers: [], now: time)
      #expect((plan.record.replacedBy != nil) == standsDown && !plan.record.claim.isSplit)
    }
  }

  @Test func onlyReplaceStopsAClusterThatKeptServing() {
    var plan = serving(until: 1_100)
    plan.observed([answer("x", Self.claim(.rehearsal, "x", since: 1_000, after: ["o"]))], peers: [], now: 1_100)
    #expect(plan.record.replacedBy == nil && plan.record.claim.rivals.isEmpty)
    plan.observed([answer("x", Self.claim(.forced, "f", since: 1_000))], peers: [], now: 1_100)
    #expect(plan.record.replacedBy?.id == "f")
  }

  @Test(arguments: [Self.original(servedUntil: nil), nil])
  func aPeerThatKeptServingVouchesForAMachineThatWasOff(peer: HistoryClaim?) {
    var plan = plan(Self.original())
    plan.observed([answer("x", Self.restored), answer("c", peer)], peers: ["c"], now: 1_100)
    #expect(plan.record.replacedBy == nil)
  }

  @Test func clocksMayDiffer() {
    // The restored machine's clock is 200 s behind, so by this one's it started after the pause had begun.
    var plan = plan(Self.original(servedUntil: 1_100))
    plan.checked(hasQuorum: true, now: 1_400)
    plan.observed([answer("x", Self.restored, lead: -200)], peers: [], now: 1_400)
    #expect(plan.record.replacedBy != nil)
  }

  @Test func aLostQuorumMayComeBackInAnElection() {
    var plan = serving(until: 1_100)
    for (time, standsDown) in [(1_110, false), (1_130, true)] as [(Int64, Bool)] {
      plan.checked(hasQuorum: false, now: time)
      plan.observed([answer("x", Self.restored)], peers: [], now: time)
      #expect((plan.record.replacedBy != nil) == standsDown)
    }
  }

  @Test func manyRestartsDoNotHideALongOutage() {
    var plan = plan(Self.original())
    for time in stride(from: Int64(2_000), to: 4_000, by: 100) {
      for moment in [time, time + 90] { plan.checked(hasQuorum: true, now: moment) }
      plan.stopped()
    }
    #expect(plan.record.claim.served.count == 8)
    plan.checked(hasQuorum: true, now: 4_000)
    plan.observed([answer("x", Self.restored)], peers: [], now: 4_000)
    #expect(plan.record.replacedBy != nil)
  }

  @Test func aReinstatedMachineStandsDownOnlyForALaterRestore() {
    var plan = plan(Self.original())
    let forced = answer("a", Self.claim(.forced, "f", since: 1_000))
    plan.observed([forced], peers: [], now: 1_100)
    plan.record.reinstate(now: 950)
    plan.observed([forced], peers: [], now: 1_200)
    #expect(plan.record.replacedBy == nil && plan.record.claim.outlasted == ["f"])
    plan.observed([answer("a", Self.claim(.replacement, "g", since: 1_300))], peers: [], now: 1_400)
    #expect(plan.record.replacedBy?.id == "g")
  }

  @Test func aMachineThatJoinedUnderAnEarlierReleaseLearnsItsHistory() {
    var plan = HistoryPlan(HistoryRecord(), storeCluster: "store-r", lastWrite: nil)
    plan.observed([answer("a", Self.restored)], peers: ["a"], now: 1_100)
    #expect(plan.record.replacedBy == nil && plan.record.claim.shared == Self.restored)
  }

  @Test func aRecordAboutOtherDataIsDropped() {
    #expect(
      HistoryPlan(plan(Self.restored).record, storeCluster: "else", lastWrite: nil).record.claim.kind == .original)
  }

  @Test func theNewerSideLeavesTheVirtualIPToAnOlderOneThatWillReturn() {
    var (plan, rival) = (plan(Self.restored), Self.original())
    plan.observed([answer("b", rival)], peers: [], now: 1_100)
    #expect(plan.record.yieldsVirtualIP && plan.record.claim.rivals == ["b"])
    plan.observed([], peers: [], now: 1_102)
    #expect(!plan.record.yieldsVirtualIP)
    rival.outlasted = ["r"]
    plan.observed([answer("b", rival)], peers: [], now: 1_200)
    plan.observed([], peers: [], now: 1_700)
    #expect(plan.record.yieldsVirtualIP)
    var (waited, rejoined) = (plan, plan)
    waited.observed([], peers: [], now: 1_900)
    rejoined.observed([answer("b", Self.restored)], peers: ["b"], now: 1_700)
    #expect(!waited.record.yieldsVirtualIP && rejoined.record.claim.rivals.isEmpty)
  }

  @Test func rivalsMakeASplitOnlyIfTheyDoNotStandDown() {
    var (waiting, ofEarlierRelease) = (plan(Self.restored), plan(Self.restored))
    for (time, isSplit) in [(1_100, false), (1_120, false), (1_130, true)] as [(Int64, Bool)] {
      waiting.checked(hasQuorum: true, now: time)
      waiting.observed([answer("b", Self.original())], peers: [], now: time)
      #expect(waiting.record.claim.isSplit == isSplit)
    }
    ofEarlierRelease.record.formerServers = ["b"]
    ofEarlierRelease.observed([answer("b", nil)], peers: [], now: 1_100)
    #expect(ofEarlierRelease.record.claim.isSplit)
  }

  // MARK: Workers

  @Test func aWorkerFollowsTheReplacementAndNeverGoesBack() {
    var plan = WorkerHistoryPlan(HistoryRecord(), servers: ["vip", "a", "b", "c"])
    plan.observed([answer("vip", Self.restored), answer("a", Self.restored)], virtualIP: "vip")
    #expect(plan.servers == ["a"] && plan.record.claim.id == "r")
    plan.observed(["vip", "b", "c"].map { answer($0, Self.original()) }, virtualIP: "vip")
    #expect(plan.servers == ["a"] && plan.record.claim.id == "r")
    plan.observed([answer("b", Self.restored), answer("c", nil)], virtualIP: "vip")
    #expect(plan.servers == ["a", "b"])
  }

  @Test(arguments: [(.rehearsal, false), (.replacement, false), (.forced, true)] as [(HistoryClaim.Kind, Bool)])
  func aWorkerLeavesServersWithAQuorumOnlyForReplace(kind: HistoryClaim.Kind, follows: Bool) {
    var plan = WorkerHistoryPlan(HistoryRecord(), servers: ["a", "b"])
    plan.observed([answer("a", Self.claim(kind, "r", since: 1_000)), answer("b", Self.original())], virtualIP: nil)
    #expect(plan.servers == [follows ? "a" : "b"])
  }

  @Test func aWorkerWithoutServersWaitsRatherThanFollowARehearsalOrARival() {
    var outlasting = Self.original()
    outlasting.outlasted = ["r"]
    for other in [Self.claim(.rehearsal, "x", since: 1_000), Self.restored] {
      var plan = WorkerHistoryPlan(HistoryRecord(), servers: ["a"])
      plan.observed([answer("a", outlasting)], virtualIP: nil)
      plan.observed([answer("a", other)], virtualIP: nil)
      #expect(plan.servers.isEmpty && plan.record.claim.kind == .original)
      plan.observed([answer("a", outlasting)], virtualIP: nil)
      #expect(plan.servers == ["a"])
    }
  }

  // MARK: Rejoining

  func rejoin(
    _ own: HistoryClaim, stoodDown: Bool = false, lost: Bool = false, given: String? = nil, _ answers: ServerAnswer...
  ) throws -> RejoinPlan {
    var (state, record) = (MachineState(), HistoryRecord())
    state.store = .init(members: ["b"], peers: ["https://c:2379"])
    (record.claim, record.replacedBy) = (own, stoodDown ? .init(id: "r", server: "a", since: 1_000) : nil)
    let advice = HistoryAdvice(directory: "/data", port: 6443)
    return try RejoinPlan(state, record, hasLostMember: lost, given: given, answers: answers, advice: advice)
  }

  @Test func rejoinGoesToTheNewestClusterInUse() throws {
    let (old, first) = (answer("c", Self.original()), answer("a", Self.restored))
    let second = answer("x", Self.claim(.replacement, "s", since: 2_000))
    #expect(try rejoin(Self.original(), stoodDown: true, old, second, first) == .join(second))
    #expect(try rejoin(Self.claim(.rehearsal, "x", since: 1_000), old) == .join(old))
    #expect(try rejoin(Self.restored, first, old) == .stay)
    #expect(try rejoin(Self.restored, given: "c", old) == .join(old))
    #expect(try rejoin(Self.original(), lost: true, old) == .join(old))
    #expect(try rejoin(Self.original(), given: "moved") == .findPeer("moved"))
  }

  @Test func rejoinKeepsTheStoreUnlessThereIsAClusterToJoin() {
    var otherKeys = Self.restored
    otherKeys.keys = "rotated"
    let refused = [
      answer("a", Self.claim(.rehearsal, "x", since: 1_000)), answer("a", Self.restored, quorum: false),
      answer("a", otherKeys), answer("a", Self.original()),
    ]
    for given in [nil, "a"] {
      #expect(throws: StartFailure.self) { try rejoin(Self.original(), stoodDown: true, given: given) }
      for target in refused {
        #expect(throws: StartFailure.self) { try rejoin(Self.original(), stoodDown: true, given: given, target) }
      }
    }
  }

  @Test(arguments: [("volumes/.homes", ""), ("node/volumes", "node"), ("node-1/volumes", "node-1"), ("logs", nil)])
  func aNodeFindsItsFolderWithoutTheMachinesState(path: String, folder: String?) {
    #expect(MachineState().nodeFolder { $0 == path } == folder)
  }
}
