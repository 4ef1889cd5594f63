import ClusterPlan
import Testing

@Suite struct MemberListTests {
  private func isNeeded(among voters: [UInt64], learners: [UInt64] = [], running: [UInt64]) -> Bool {
    let members: [MemberList.Member] = (voters + learners).map {
      MemberList.Member(id: $0, name: "", peerURL: "", isLearner: learners.contains($0))
    }
    return MemberList.isNeededForQuorum(1, lists: running.map { MemberList(members, answeredBy: $0) })
  }

  @Test func `a voter is needed while the running members have no majority without it`() {
    #expect(isNeeded(among: [1, 2], running: [2]))
    #expect(isNeeded(among: [1, 2, 3], running: [2]))
    #expect(isNeeded(among: [1, 2], learners: [3], running: [2, 3]))
    #expect(!isNeeded(among: [1, 2, 3], running: [2, 3]))
    #expect(!isNeeded(among: [2], learners: [1], running: [2]))
    #expect(!isNeeded(among: [2, 3], running: [2]), "it was removed")
    #expect(!isNeeded(among: [1, 2], running: []), "the cluster is stopped")
  }
}
