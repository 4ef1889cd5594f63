import ClusterPlan
import Testing

@Suite struct OnlyServerPlanTests {
  private let original: String = "https://10.0.0.1:6443"
  private let other: String = "https://10.0.0.2:6443"

  private func plan(
    hasMoved: Bool, join: String? = nil, virtualServer: String? = nil,
    _ change: (inout MachineState, inout HistoryRecord) -> Void = { _, _ in }
  ) -> OnlyServerPlan {
    var (state, record) = (MachineState(), HistoryRecord())
    state.apiServerURL = original
    record.claim.storeCluster = "own"
    change(&state, &record)
    return OnlyServerPlan(state, record, hasMoved: hasMoved, join: join, virtualServer: virtualServer)
  }

  private func answer(_ url: String, _ kind: HistoryClaim.Kind = .original, store: String = "own") -> [ServerAnswer] {
    var claim = HistoryClaim(kind)
    claim.storeCluster = store
    claim.since = kind == .original ? 0 : 1
    return [ServerAnswer(url: url, claim: claim, hasQuorum: true)]
  }

  @Test func `a server that has moved looks for a twin at its last few addresses, for some months`() {
    #expect(plan(hasMoved: true).leftServer == original)
    #expect(plan(hasMoved: false).leftServer == nil)
    #expect(plan(hasMoved: true) { _, record in record.isFresh = true }.leftServer == nil)
    var state = MachineState()
    for time: Int64 in 1...6 { state.noteLeaving("\(time)", now: time) }
    state.apiServerURL = "5"
    #expect(state.possibleTwins(now: 7) == ["3", "4", "6"])
    #expect(state.possibleTwins(now: 90 * 86_400 + 4) == ["6"])
  }

  @Test func `a twin is neither the machine itself, nor a peer, nor a restore`() {
    var (state, found) = (MachineState(), answer(original)[0])
    let claim = found.claim ?? HistoryClaim()
    state.apiServerURL = other
    #expect(state.isTwin(found, of: claim))
    #expect(!state.isTwin(answer(original, .rehearsal, store: "new")[0], of: claim))
    found.claim?.server = other
    #expect(!state.isTwin(found, of: claim))
    state.store = .init(members: ["a"], peers: ["https://10.0.0.1:2379"])
    #expect(!state.isTwin(answer(original)[0], of: claim))
  }

  @Test func `a copy finds its original, with or without a join command`() {
    #expect(plan(hasMoved: true).servers == [original])
    #expect(plan(hasMoved: true).decide(answer(original)) == .isCopy(of: original))
    #expect(plan(hasMoved: false, join: other).decide(answer(other)) == .isCopy(of: other))
  }

  @Test func `an original that returns finds its copy at the virtual IP`() {
    let virtualServer = "https://10.0.0.200:6443"
    let returning = plan(hasMoved: false, virtualServer: virtualServer)
    var answers = answer(virtualServer)
    answers[0].claim?.server = other
    #expect(returning.servers == [virtualServer])
    #expect(returning.decide(answers) == .isCopy(of: other))
    answers[0].hasQuorum = false
    #expect(returning.decide(answers) == .start, "a server that has just joined needs this one")
  }

  @Test func `a join command never ends in a second cluster`() {
    #expect(plan(hasMoved: true, join: original).decide([]) == .cannotJoin)
    #expect(plan(hasMoved: true, join: other).decide(answer(other, .rehearsal, store: "new")) == .cannotJoin)
    #expect(plan(hasMoved: false, join: other) { state, _ in state.apiServerURL = nil }.decide([]) == .cannotJoin)
    #expect(plan(hasMoved: false, join: original).decide(answer(original)) == .cannotJoin)
  }

  @Test func `the only server starts after a move, and with a leftover join command`() {
    #expect(plan(hasMoved: false).servers.isEmpty)
    #expect(plan(hasMoved: true).decide([]) == .start)
    #expect(plan(hasMoved: true).decide(answer(original, .rehearsal, store: "new")) == .start)
    #expect(plan(hasMoved: false, join: other).decide([]) == .start)
    let survivor = plan(hasMoved: true, join: other) { state, _ in
      state.store = .init(members: ["a"], initialCluster: "b=https://10.0.0.2:2380")
    }
    #expect(survivor.decide([]) == .start)
  }

  @Test func `restores and machines with peers are left to their own checks`() {
    #expect(plan(hasMoved: true, join: other).decide(answer(other, .replacement, store: "new")) == .start)
    #expect(plan(hasMoved: true, join: other) { _, record in record.isFresh = true }.servers.isEmpty)
    #expect(plan(hasMoved: true) { state, _ in state.store = .init(members: ["a"], peers: [other]) }.servers.isEmpty)
  }
}
