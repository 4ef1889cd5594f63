import MVCC
import Persistence
import Primitives
import Raft
import SimulatedStorage
import Testing

@testable import Replica

@Suite struct HistoryStartPlanTests {
  let files = SimulatedDisk(seed: 1)

  /// Opens the first member of a cluster, which is founded at the first call.
  func open(members: UInt64 = 3) throws -> (recovered: RecoveredReplica, disk: ReplicaDisk) {
    files.killProcess()
    let founders = (1...members).map { ClusterMember(id: NodeID($0), name: "", peerURLs: ["m\($0)"], clientURLs: []) }
    return try RecoveredReplica.open(
      directory: "/m", identity: ClusterIdentity(cluster: 7, member: NodeID(1)), founders: founders, fileSystem: files)
  }

  /// Opens a member that has voted in term 3.
  func openUsed(members: UInt64 = 3) throws -> (recovered: RecoveredReplica, disk: ReplicaDisk) {
    var (recovered, disk) = try open(members: members)
    let vote = HardState(term: Term(3), vote: NodeID(1))
    try recovered.wal.completed(disk.perform(recovered.wal.append(hardState: vote, entries: [])))
    return try open()
  }

  func plan(
    _ opened: (recovered: RecoveredReplica, disk: ReplicaDisk), url: String = "m1", isForced: Bool = false,
    isOriginal: Bool
  ) throws -> HistoryStartPlan {
    try HistoryStartPlan(
      opened.recovered, disk: opened.disk, saved: nil, drawn: 9, ownPeerURLs: [url], isForced: isForced,
      isOriginal: isOriginal)
  }

  @Test func aCopySkipsTermsForGood() throws {
    var opened = try openUsed()
    #expect(try !plan(opened, isOriginal: true).mayRepeatTerms)
    let plan = try plan(opened, isOriginal: false)
    #expect(plan.mayRepeatTerms && plan.step == .proceed)
    try plan.skipTerms(of: &opened.recovered, count: 1_000, disk: opened.disk)
    files.crash()
    #expect(try open().recovered.raftStart.hardState == HardState(term: Term(1_003)))
  }

  @Test func foundersAndLoneMembersSkipNoTerms() throws {
    #expect(try !plan(Self().open(), isOriginal: false).mayRepeatTerms)
    #expect(try !plan(openUsed(members: 1), isOriginal: false).mayRepeatTerms)
  }

  @Test(arguments: [true, false]) func aLoneCopyStandsDownForALaterMemberOfItsHistory(isOriginal: Bool) throws {
    let plan = try plan(openUsed(members: 1), isOriginal: isOriginal)
    var historyGuard = plan.makeGuard(in: plan.history, process: 1, electionTimeout: .seconds(1))
    func call(from history: ClusterHistory) {
      let standing = MemberStanding(ClusterIdentity(cluster: 7, member: NodeID(2)), history: history)
      _ = historyGuard.meet(
        .init(peer: NodeID(2), standing: standing, isDialled: false, isAddressed: true, isFoundedOtherwise: false))
    }
    call(from: ClusterHistory(.copy, id: 4, ancestors: [plan.history.id]))
    #expect(historyGuard.verdict == nil)
    call(from: plan.history)
    #expect(historyGuard.verdict == (isOriginal ? nil : .outgrown))
  }

  @Test(arguments: [1, 6]) func aLoneCopyStandsDownForASuccessorOnlyRightAfterItsStart(seconds: Int) throws {
    let plan = try plan(openUsed(members: 1), isOriginal: false)
    var historyGuard = plan.makeGuard(in: plan.history, process: 1, electionTimeout: .seconds(1))
    for time in [0, seconds] { historyGuard.observe(ReplicaStatus(), now: .origin.advanced(by: .seconds(time))) }
    let successor = ClusterHistory(.salvage, id: 4, ancestors: [plan.history.id])
    var standing = MemberStanding(ClusterIdentity(cluster: 7, member: NodeID(2)), history: successor)
    standing.knowsPeerStarted = true
    _ = historyGuard.meet(
      .init(peer: NodeID(2), standing: standing, isDialled: false, isAddressed: true, isFoundedOtherwise: false))
    #expect(historyGuard.verdict == (seconds == 1 ? .outgrown : nil))
  }

  @Test func aSalvagedMemberAtAnotherURLLooksForItsOriginalToo() throws {
    let opened = try openUsed()
    try HistoryFiles(in: "/m", on: files).beginSalvage()
    let plan = try plan(opened, url: "elsewhere", isOriginal: false)
    #expect(plan.formerURL == "m1" && plan.step == .rejoin(mustWait: true))
  }

  @Test(arguments: [2, 3, 5] as [UInt64]) func aSalvagedMemberVotesOnlyAsOneOfTwo(members: UInt64) throws {
    let opened = try openUsed(members: members)
    try HistoryFiles(in: "/m", on: files).beginSalvage()
    #expect(try plan(opened, isOriginal: true).step == .rejoin(mustWait: members != 2))
  }

  @Test func aLoneMemberBumpsByASnapshotThatReplacesItsLog() throws {
    var opened = try openUsed()
    var plan = try plan(opened, isForced: true, isOriginal: true)
    #expect(!opened.recovered.isAlone(NodeID(1)))
    _ = try plan.fork(&opened.recovered, by: .forceNewCluster, id: 5, replacesParent: true, disk: opened.disk)
    #expect(try opened.recovered.bumpRevision(disk: opened.disk) { $0 + 40 } == Revision(42))
    files.crash()
    let bumped = try open().recovered
    #expect(bumped.store.revision == Revision(42) && bumped.store.compactRevision == Revision(42))
    #expect(bumped.isAlone(NodeID(1)) && bumped.roster.members.count == 1)
    #expect(bumped.wal.firstIndex == bumped.snapshotIndex.next)
  }

  @Test func aForgottenForceFlagBeginsOneHistory() throws {
    var opened = try openUsed()
    var first = try plan(opened, isForced: true, isOriginal: true)
    #expect(first.step == .fork(.forceNewCluster))
    let fork = try first.fork(&opened.recovered, by: .forceNewCluster, id: 5, replacesParent: true, disk: opened.disk)
    #expect(fork.removed.map(\.id) == [NodeID(2), NodeID(3)])
    #expect(try plan(open(), isForced: true, isOriginal: true).step == .proceed)
    #expect(try plan(open(), isForced: true, isOriginal: false).step == .fork(.forceNewCluster))
  }
}
