import Primitives
import Testing

@testable import Raft

/// How long a voter waits after elections that have led nowhere.
@Suite struct BackoffTests {
  private let settings = Settings()

  /// The ticks until member 3 campaigns, after it has voted for these candidates, one term each.
  private func wait(afterVotesFor candidates: [UInt64]) -> Int? {
    let membership = Membership(voters: [NodeID(1), NodeID(2), NodeID(3)])
    let start = StartState(
      hardState: HardState(), snapshot: SnapshotMetadata(index: .zero, term: .zero, membership: membership), entries: []
    )
    var core = RaftCore(id: NodeID(3), settings: settings, start: start, random: RandomSource(seed: 1))
    for (term, candidate) in zip(UInt64(1)..., candidates) {
      let request = Message.VoteRequest(candidacy: Term(term), lastIndex: .zero, lastTerm: .zero, isTransfer: false)
      if candidate == 3 {
        core.startElection(isTransfer: false)
      } else {
        core.receive(Message(from: NodeID(candidate), to: NodeID(3), term: Term(term), body: .voteRequest(request)))
      }
      while core.hasReady { if let ticket = core.takeReady().ticket { core.persisted(ticket) } }
    }
    return (1...100).first { _ in
      core.tick()
      return core.role == .preCandidate
    }
  }

  @Test(arguments: [2, 3] as [UInt64]) func rivalCandidatesLengthenTheTimeout(rival: UInt64) throws {
    #expect(try #require(wait(afterVotesFor: [rival, 1, rival, 1, rival, 1])) >= 4 * settings.electionTicks)
  }

  @Test func aCandidateThatKeepsCrashingDoesNotHoldTheOthersBack() throws {
    #expect(try #require(wait(afterVotesFor: [1, 1, 1, 1, 1, 1])) <= 2 * settings.electionTicks)
  }
}
