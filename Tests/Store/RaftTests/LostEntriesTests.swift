import TestKit
import Testing

/// Whom a member votes for after its log has lost entries.
@Suite struct LostEntriesTests {
  private let world = TranscriptWorld()

  /// Members 1 and 2 have committed entry 2, which member 3 lacks, and all are down.
  private static let behind = [
    "cluster 1 2 3", "campaign 1", "stabilize", "crash 3", "propose 1 x", "stabilize 1 2", "drop", "crash 1 2",
  ]

  private func run(_ script: [String]) throws {
    for line in script { _ = try world.perform(GoldenCommand(text: line)) }
  }

  /// Lets these members talk for several election timeouts, and returns whether one of them leads.
  private func elects(_ members: String) throws -> Bool {
    for _ in 0..<150 { try run(["tick \(members)", "stabilize \(members)", "drop"]) }
    return try world.perform(GoldenCommand(text: "status \(members)")).contains("leader")
  }

  private func hasEntry(_ member: Int) throws -> Bool {
    try world.perform(GoldenCommand(text: "log \(member)")).contains("2/1 x")
  }

  @Test func aDoubtfulTailWaitsForTheOnlyCopy() throws {
    try run(Self.behind + ["restart-torn 2 losing=1", "restart 3"])
    #expect(try !elects("2 3"))
    try run(["restart 1"])
    #expect(try elects("1 2 3") && hasEntry(2) && hasEntry(3))
  }

  @Test(arguments: [0, 1]) func aClusterStartsAlthoughEveryTailIsDoubtful(lostByLeader: Int) throws {
    try run(Self.behind + ["restart-torn 1 losing=\(lostByLeader)", "restart-torn 2 3"])
    #expect(try elects("1 2 3") && hasEntry(1) && hasEntry(3))
  }

  @Test func anEntryOfALaterTermSettlesTheDoubt() throws {
    try run(Self.behind + ["restart 1 3"])
    #expect(try elects("1 3"))
    try run(["crash 1", "restart-torn 2 losing=1"])
    #expect(try elects("2 3") && hasEntry(2))
  }

  @Test(arguments: [(1, true), (3, false)])
  func aRepairingMemberVotesOnlyForALogWithTheBarrier(partner: Int, isElected: Bool) throws {
    try run(Self.behind + ["restart-empty 2 barrier=2", "restart \(partner)"])
    #expect(try elects("2 \(partner)") == isElected)
  }

  /// Member 2 has missed the promotion of member 3, whose vote the leader of the joint membership needs.
  @Test(arguments: ["restart", "restart-torn"]) func aVoterReportsItsLogToAVoterThatItDoesNotKnow(start: String) throws
  {
    try run([
      "cluster 1 2 learners=3", "campaign 1", "stabilize", "crash 2", "change 1 voter=3 learner=1", "stabilize 1 3",
      "drop", "crash 1 3", "restart 1", "\(start) 2", "restart-torn 3",
    ])
    #expect(try elects("1 2 3"))
  }

  /// Member 4 doesn't know of its promotion, and so never campaigns.
  @Test func aVoterThatTakesItselfForALearnerReportsItsLog() throws {
    try run([
      "cluster 1 2 3 learners=4", "campaign 1", "stabilize", "crash 4", "change 1 voter=4", "stabilize 1 2 3", "drop",
      "crash 1 2 3", "restart-torn 1 2 3", "restart 4",
    ])
    #expect(try elects("1 2 3 4"))
  }
}
