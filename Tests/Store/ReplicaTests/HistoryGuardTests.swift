import Primitives
import Testing

@testable import Replica

/// What member 1 does when it meets other histories. `OperatorDay` has the same with whole clusters.
@Suite struct HistoryGuardTests {
  private struct Member {
    var historyGuard: HistoryGuard
    var status = ReplicaStatus()
    var now = Instant(nanoseconds: 1)

    init(_ history: ClusterHistory = ClusterHistory(.founding, id: 0xA), voters: UInt64 = 3, hasEmptyLog: Bool = false)
    {
      status.members = (1...voters).map {
        ClusterMember(id: NodeID($0), name: "m", peerURLs: ["u\($0)"], clientURLs: [])
      }
      historyGuard = HistoryGuard(
        ClusterIdentity(cluster: 7, member: NodeID(1)), history: history, members: status.members,
        hasEmptyLog: hasEmptyLog,
        process: 1, electionTimeout: .seconds(1))
    }

    mutating func pass(seconds: Int) {
      now = now.advanced(by: .seconds(seconds))
      historyGuard.observe(status, now: now)
    }

    mutating func serve() { (status.leader, status.term, status.counters.leaderChanges) = (NodeID(1), Term(2), 1) }

    /// A nil history stands for a peer of an earlier release.
    @discardableResult
    mutating func meet(
      _ peer: UInt64, _ history: ClusterHistory?, isDialled: Bool = true, isFoundedOtherwise: Bool = false,
      _ adjust: (inout MemberStanding) -> Void = { _ in }
    ) -> HistoryGuard.Admission {
      var standing = history.map { MemberStanding(ClusterIdentity(cluster: 7, member: NodeID(peer)), history: $0) }
      if standing != nil { adjust(&standing!) }
      pass(seconds: 0)
      return historyGuard.meet(
        .init(
          peer: NodeID(peer), standing: standing, isDialled: isDialled, isAddressed: true,
          isFoundedOtherwise: isFoundedOtherwise))
    }
  }

  private let own = ClusterHistory(.founding, id: 0xA)

  private func fork(replaces: Bool = true) -> ClusterHistory {
    own.forked(.forceNewCluster, id: 0xB, by: NodeID(3), leaving: [NodeID(1), NodeID(2)], replacesAncestors: replaces)
  }

  @Test func aReturningMemberTalksToNobodyAndStandsDown() {
    var member = Member()
    #expect(member.meet(3, fork()) != .admitted)
    #expect(member.meet(2, own) != .admitted && member.historyGuard.verdict == nil)
    member.pass(seconds: 2)
    #expect(member.historyGuard.verdict == .replaced(by: fork(), at: NodeID(3)))
  }

  @Test("A restore of unknown descent replaces a cluster only by serving at a peer's own URL")
  func restoreOfAnotherSnapshot() {
    for (url, isServing, isReplaced) in [("u3", true, true), ("u3", false, false), ("elsewhere", true, false)] {
      var member = Member()
      member.meet(3, ClusterHistory(.restore, id: 0xC)) {
        ($0.identity.cluster, $0.ownURL, $0.servingTerm) = (8, url, isServing ? Term(2) : nil)
      }
      member.pass(seconds: 2)
      #expect((member.historyGuard.verdict != nil) == isReplaced)
    }
  }

  @Test(arguments: [0xA, 0xB] as [UInt64]) func aRestoredFounderFitsOnlyARestoreOfItsParent(parent: UInt64) {
    var member = Member(ClusterHistory(.restore, ancestors: [0xA]))
    #expect((member.meet(2, ClusterHistory(.restore, id: 0xC, ancestors: [parent])) == .admitted) == (parent == 0xA))
  }

  @Test func aSuccessorAtAnAddressThatAPeerHasLeftIsNoEvidence() {
    var member = Member()
    let standing = MemberStanding(ClusterIdentity(cluster: 7, member: NodeID(3)), history: fork())
    var meeting = HistoryGuard.Meeting(
      peer: NodeID(3), standing: standing, isDialled: true, isAddressed: true, isFoundedOtherwise: false)
    meeting.loggedURLs = ["http://former"]
    _ = member.historyGuard.meet(meeting)
    member.pass(seconds: 60)
    #expect(member.historyGuard.verdict == nil)
  }

  @Test func aServingPeerKeepsAReturningMember() {
    var member = Member()
    member.meet(3, fork())
    #expect(member.meet(2, own) { $0.servingTerm = Term(2) } == .admitted)
    member.pass(seconds: 60)
    #expect(member.historyGuard.verdict == nil && member.historyGuard.history.outlived == [0xB])
  }

  @Test(arguments: [true, false]) func onlyAQuorumOutlivesASuccessor(hasQuorum: Bool) {
    var member = Member()
    member.serve()
    if hasQuorum { member.meet(2, own) }
    member.meet(3, fork())
    #expect(
      member.historyGuard.foreignPeerCount == 1 && member.historyGuard.takeWarnings().count == (hasQuorum ? 2 : 1))
    member.pass(seconds: 10)
    #expect((member.historyGuard.verdict == nil) == hasQuorum)
  }

  @Test func callsAndRehearsalsStopNobody() {
    var member = Member()
    for peer in UInt64(2)...3 { #expect(member.meet(peer, fork(), isDialled: false) != .admitted) }
    #expect(member.meet(3, fork(replaces: false)) != .admitted)
    member.pass(seconds: 60)
    #expect(member.historyGuard.verdict == nil && member.historyGuard.foreignPeerCount == 0)
  }

  @Test("The member lists that a replay passes through don't count")
  func formerMembers() {
    var member = Member(voters: 1)
    member.status.members = Member().status.members
    for peer in UInt64(2)...3 { member.meet(peer, ClusterHistory(.founding, id: 0xC)) }
    #expect(member.historyGuard.verdict == nil && member.historyGuard.foreignPeerCount == 0)
  }

  @Test(arguments: [true, false]) func anotherClusterIdHidesNoRestore(isRestored: Bool) {
    var member = Member(ClusterHistory(isRestored ? .restore : .founding))
    for peer in UInt64(2)...3 { member.meet(peer, own) { $0.identity.cluster = 8 } }
    #expect(member.historyGuard.verdict == (isRestored ? .outnumbered(by: nil) : nil))
  }

  @Test func onlyAMajorityOfOtherFoundersStopsAMember() {
    var member = Member(ClusterHistory(.restore))
    member.meet(2, nil, isFoundedOtherwise: true)
    member.meet(2, nil)
    member.meet(3, nil, isFoundedOtherwise: true)
    #expect(member.historyGuard.verdict == nil)
    member.meet(2, nil, isFoundedOtherwise: true)
    #expect(member.historyGuard.verdict == .outnumbered(by: nil))
  }

  @Test("A lone founder stops for a serving cluster that lists it, unless that is its own copy")
  func loneFounder() {
    var member = Member(voters: 1)
    let former = ClusterHistory(.founding, id: 0xC)
    func serving(_ standing: inout MemberStanding) {
      (standing.servingTerm, standing.knowsPeerStarted) = (Term(5), true)
    }
    member.meet(2, former, isDialled: false) { $0.knowsPeerStarted = true }
    member.meet(2, ClusterHistory(.copy, id: 0xB, ancestors: [0xA]), isDialled: false, serving)
    #expect(member.historyGuard.verdict == nil)
    member.meet(2, former, isDialled: false, serving)
    #expect(member.historyGuard.verdict == .foundedAgain(beside: former))
  }

  @Test(arguments: [true, false]) func aLateFounderLearnsTheIdUnlessItHasRun(hasRun: Bool) {
    var member = Member(ClusterHistory(.founding), hasEmptyLog: true)
    #expect((member.meet(2, own) { $0.knowsPeerStarted = hasRun } == .admitted) == !hasRun)
    #expect(member.historyGuard.history.id == 0xA && member.historyGuard.verdict == (hasRun ? .wiped : nil))
  }

  @Test func aMemberThatWasRestoredAloneHearsItFromAReplacedPeerToo() {
    var member = Member(ClusterHistory(.restore), hasEmptyLog: true)
    var standing = MemberStanding(
      ClusterIdentity(cluster: 7, member: NodeID(9)), history: ClusterHistory(.restore, id: 0xC))
    (standing.servingTerm, standing.knowsPeerStarted) = (Term(2), true)
    _ = member.historyGuard.meet(
      .init(peer: NodeID(2), standing: standing, isDialled: true, isAddressed: false, isFoundedOtherwise: false))
    #expect(member.historyGuard.verdict == .wiped)
  }

  @Test func aMemberWithAFormerIdIsLetIn() {
    var (member, redrawn) = (Member(), own)
    redrawn.follow(logged: 0xD)
    #expect(member.meet(2, redrawn) == .admitted)
    (member.status.isReady, member.status.history) = (true, 0xA)
    member.pass(seconds: 1)
    #expect(member.historyGuard.history == redrawn)
  }

  @Test("Members of an earlier release hear of a removal only from a cluster that replaces theirs")
  func earlierReleases() {
    for replaces in [true, false] {
      var member = Member(
        own.forked(.forceNewCluster, id: 0xB, by: NodeID(1), leaving: [NodeID(2)], replacesAncestors: replaces),
        voters: 1)
      let admission = member.meet(2, nil, isDialled: false)
      #expect(admission != .admitted && (admission == .removed) == replaces)
      #expect(member.meet(9, nil, isDialled: false) == .admitted, "a member that was added since")
    }
    var member = Member()
    #expect(member.historyGuard.believesRemoval(from: nil))
    member.serve()
    member.pass(seconds: 1)
    #expect(!member.historyGuard.believesRemoval(from: nil))
  }

  @Test func aStandingSurvivesItsEncoding() throws {
    var standing = MemberStanding(ClusterIdentity(cluster: 7, member: NodeID(3)), history: fork(replaces: false))
    standing.history.follow(logged: 0xD)
    standing.history.outlive(0xE)
    (standing.servingTerm, standing.lastTerm, standing.isUndecided) = (Term(4), Term(3), true)
    (standing.process, standing.peerURL, standing.ownURL) = (99, "http://a:1", "http://b:1")
    let bytes = standing.encoded()
    #expect(try (bytes + [1, 2]).withUnsafeBytes { try MemberStanding(decoding: $0) } == standing)
    for count in bytes.indices { #expect((try? bytes.prefix(count).withUnsafeBytes(MemberStanding.init)) == nil) }
  }
}
