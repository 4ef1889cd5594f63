import Primitives
import Testing

@testable import Raft

/// How long a voter waits after elections that have led nowhere.
@Suite struct BackoffTests {
  private let settings = Settings()

  private func member3() -> RaftCore {
    let membership = Membership(voters: [NodeID(1), NodeID(2), NodeID(3)])
    let start = StartState(
      hardState: HardState(), snapshot: SnapshotMetadata(index: .zero, term: .zero, membership: membership), entries: []
    )
    return RaftCore(id: NodeID(3), settings: settings, start: start, random: RandomSource(seed: 1))
  }

  /// The ticks until member 3 campaigns, after it has voted for these candidates, one term each.
  private func wait(afterVotesFor candidates: [UInt64]) -> Int? {
    var core = member3()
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

  @Test func aVoteThatWaitsForTheDiskSupportsNoNewTerm() throws {
    var core = member3()
    func request(_ term: UInt64) -> Message.VoteRequest {
      Message.VoteRequest(candidacy: Term(term), lastIndex: .zero, lastTerm: .zero, isTransfer: false)
    }
    let preVote = Message(from: NodeID(2), to: NodeID(3), term: Term(1), body: .preVoteRequest(request(2)))
    core.receive(Message(from: NodeID(1), to: NodeID(3), term: Term(1), body: .voteRequest(request(1))))
    core.receive(preVote)
    let waiting = core.takeReady()
    #expect(waiting.messages.isEmpty)
    core.persisted(try #require(waiting.ticket))
    core.receive(preVote)
    #expect(core.takeReady().messages.last?.body == .preVoteResponse(.init(candidacy: Term(2), isGranted: true)))
  }
}
