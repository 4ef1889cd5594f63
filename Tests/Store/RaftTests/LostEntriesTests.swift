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

  /// Members 1, 2 and 3 of five have committed entry 2, and all are down.
  private static let five =
    "cluster 1 2 3 4 5; campaign 1; stabilize; crash 4 5; propose 1 x; stabilize 1 2 3; drop; crash 1 2 3"
  private static let three = behind.joined(separator: "; ")
  private static let four =
    "cluster 1 2 3 4; campaign 1; stabilize; crash 4; propose 1 x; stabilize 1 2 3; drop; crash 1 2 3"
  private static let deposed = behind.dropLast().joined(separator: "; ") + "; crash 2; tick 1 times=20; ready 1; drop"

  /// `waits` and `elects` let members talk for 150 ticks. `has` names a member with entry 2.
  private static let stories: [String] = [
    // The leader's word counts unless it has restarted.
    "\(deposed); restart-damaged 2 losing=1; elects 1 2; has 2",
    "\(deposed); crash 1; restart 1; restart-damaged 2 losing=1; waits 1 2",
    // Intact voters that leave no quorum to the others.
    "\(four); restart-damaged 2 losing=1; restart 3 4; elects 2 3 4; has 2",
    "\(four); restart-damaged 2 losing=1 releases=2; restart 3 4; waits 2 3 4",
    "\(five); restart-damaged 2 3 losing=1; restart 4 5; waits 2 3 4 5; restart 1; elects 1 2 3 4 5; has 5",
    "\(five); restart-damaged 2 losing=1; restart-empty 3 barrier=2; restart 4 5; waits 2 3 4 5",
    // The timeout is for torn writes only.
    "\(three); restart-torn 2 timeout=200; restart 3; waits 2 3; elects 2 3; restart 1; elects 1 2 3; has 3",
    "\(three); restart-torn 2 3 timeout=200; waits 2 3; elects 2 3; has 3",
    "\(three); restart-damaged 2 losing=1 timeout=20; restart 3; waits 2 3",
    "\(three); restart-damaged 2 losing=1; restart-torn 3 timeout=20; waits 2 3",
    // The time without a majority doesn't count.
    "\(three); restart-torn 2 losing=1 timeout=200; waits 2; waits 2; restart 3; waits 2 3; restart 1; elects 1 2 3; has 3",
    "\(five); restart-torn 2 3 timeout=200; waits 2 3; waits 2 3; restart 4; waits 2 3 4; elects 2 3 4",
    // The best log that is present wins, unless its member leaves.
    "\(five); restart-torn 2 3 losing=1 timeout=200; restart 1 5; waits 1 2 3 5; elects 1 2 3 5; has 5",
    "cluster 1 2 3 4 5; campaign 1; stabilize; propose 1 x; stabilize 1; drop; crash 1 2 3 4 5; "
      + "restart-torn 2 3 timeout=200; restart 1 5; waits 1 2 3 5; crash 1; waits 2 3 5; elects 2 3 5",
  ]

  @Test(arguments: stories) func aMemberWaitsOnlyWithoutAProof(story: String) throws {
    for step in story.split(separator: "; ") {
      let members = String(step.drop { $0 != " " }.dropFirst())
      switch step.prefix(while: { $0 != " " }) {
      case "waits", "elects": try #require(try elects(members) == step.hasPrefix("elects"), "\(step)")
      case "has": #expect(try hasEntry(Int(members)!))
      default: try run([String(step)])
      }
    }
  }

  /// Members 1 and 2 are a quorum once member 4 is removed, but member 2 has only the entry before that removal.
  @Test func anEntryIsCommittedByTheMembershipThatHeldAtIt() throws {
    try run([
      "cluster 1 2 3 4", "campaign 1", "stabilize", "propose 1 x", "ready 1", "deliver to=2", "drop",
      "change 1 remove=4",
      "ready 1", "sync 1", "drop", "sync 2", "deliver to=1",
    ])
    #expect(try world.perform(GoldenCommand(text: "status 1")).contains("durable 3, committed 1"))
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
