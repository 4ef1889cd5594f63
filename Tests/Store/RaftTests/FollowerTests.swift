import Primitives
import Testing

@testable import Raft

/// What a follower with entries 1 to 5 of term 1, of which 4 are committed, makes of the leader of term 2.
@Suite struct FollowerTests {
  private var core: RaftCore

  init() {
    var settings = Settings()
    settings.limits.followerTailBytes = 200
    let start = StartState(
      hardState: HardState(term: Term(2), vote: nil, commit: LogIndex(4)),
      snapshot: SnapshotMetadata(index: .zero, term: .zero, membership: Membership(voters: [NodeID(1), NodeID(2)])),
      entries: (1...5).map { Entry(index: LogIndex($0), term: Term(1)) })
    core = RaftCore(id: NodeID(2), settings: settings, start: start, random: RandomSource(seed: 1))
    receive(.commit(.zero))
  }

  private mutating func receive(_ body: Message.Body) {
    core.receive(Message(from: NodeID(1), to: NodeID(2), term: Term(2), body: body))
  }

  /// The leader sends entries of its term, which follow one of term 1.
  private mutating func append(_ count: UInt64, after index: UInt64, commit: UInt64) {
    let entries: [Entry] = (0..<count).map { Entry(index: LogIndex(index + 1 + $0), term: Term(2)) }
    receive(
      .append(.init(previousIndex: LogIndex(index), previousTerm: Term(1), commit: LogIndex(commit), entries: entries)))
  }

  private mutating func expect(accepted: UInt64?, contradicted: UInt64? = nil, at: SourceLocation = #_sourceLocation) {
    var sent: UInt64?
    while core.hasReady {
      let ready = core.takeReady()
      for case .appendAccepted(let index) in ready.messages.map(\.body) { sent = index.rawValue }
      if let ticket = ready.ticket { core.persisted(ticket) }
    }
    #expect([sent, core.contradictedIndex?.rawValue] == [accepted, contradicted], sourceLocation: at)
  }

  @Test mutating func onlyACommittedConflictIsAContradiction() {
    append(0, after: 2, commit: 2)
    expect(accepted: 2)
    append(4, after: 2, commit: 2)
    expect(accepted: nil)
    append(4, after: 2, commit: 3)
    expect(accepted: nil, contradicted: 3)
  }

  @Test mutating func aSnapshotIsComparedToo() {
    var snapshot = SnapshotMetadata(index: LogIndex(3), term: Term(1), membership: Membership())
    _ = core.snapshotOffered(snapshot, by: NodeID(1), term: Term(2))
    expect(accepted: 3)
    snapshot.term = Term(2)
    _ = core.snapshotOffered(snapshot, by: NodeID(1), term: Term(2))
    expect(accepted: nil, contradicted: 3)
  }

  @Test mutating func aCommitIndexCoversOnlyComparedEntries() {
    receive(.commit(LogIndex(5)))
    #expect(core.commit == LogIndex(4))
  }

  @Test mutating func aSecondLeaderOfTheTermGetsNoAnswer() {
    core.receive(
      Message(from: NodeID(3), to: NodeID(2), term: Term(2), body: .heartbeat(.init(commit: .zero, round: 1))))
    let sent: [Message] = core.takeReady().messages
    #expect(sent.isEmpty && core.leader == NodeID(1))
  }

  @Test mutating func aBacklogIsAcknowledgedOnceItIsApplied() {
    append(20, after: 5, commit: 100)
    expect(accepted: nil)
    core.applied(through: LogIndex(25))
    expect(accepted: 25)
  }
}
