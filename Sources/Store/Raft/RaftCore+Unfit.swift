import Primitives

// A leader that is in contact with a quorum may still make no progress. It then hands leadership to a follower.

/// Measures how long a quorum takes to echo a heartbeat.
struct EchoWatch: Sendable {
  /// The leader steps down after this many checks have found a round unanswered for two election timeouts, with no
  /// quickly answered round in between.
  static let lateChecks: Int = 3
  /// A member steps down for slowness at most once in this many election timeouts, since the other members may be just
  /// as slow.
  static let pauseTimeouts: UInt64 = 300

  /// The round that is measured, and how many checks have found it unanswered.
  var round: UInt64 = 0
  var misses: Int = 0
  var lateChecks: Int = 0
  /// How often since the last check the process stood still for an election timeout.
  var stalls: Int = 0
  /// The tick from which the member may step down again.
  var pauseEnd: UInt64 = 0
}

extension RaftCore {
  /// Transfers leadership if the commit index is stuck. The quorum that answers heartbeats may include a member whose
  /// disk has stalled, and a follower may be able to reach the voters that this leader can't.
  mutating func transferIfCommitsStall() {
    let isStalled: Bool = commit == commitStall.index && commit < log.lastIndex
    commitStall = (commit, isStalled ? commitStall.ticks + settings.electionTicks : 0)
    guard commitStall.ticks >= settings.diskStallTicks, peers.contains(where: { $0.isVoter && !$0.isActive }),
      let successor = peers.first(where: { $0.isVoter && $0.isActive && $0.match > commit })
    else { return }
    commitStall.ticks = 0
    transferLeadership(to: successor.id)
  }

  /// Whether this leader should step down because its link is so congested that all heartbeat responses arrive late.
  mutating func checkEchoes() -> Bool {
    echoes.stalls = 0
    guard settings.watchesEchoes else { return false }
    if quorumValue(own: .max, { $0.echoedRound }) >= echoes.round {
      if echoes.misses == 0 { echoes.lateChecks = 0 }
      // The next heartbeat carries the new round number.
      reads.lastRound &+= 1
      (echoes.round, echoes.misses) = (reads.lastRound, 0)
      return false
    }
    echoes.misses += 1
    if echoes.misses > 1 { echoes.lateChecks += 1 }
    return echoes.lateChecks >= EchoWatch.lateChecks && takeStepDown()
  }

  /// Called when the process was paused for an election timeout, without ticks. A leader that pauses repeatedly steps
  /// down. Otherwise its followers would time out on each pause, and hear from it again before they could elect a new
  /// leader.
  public mutating func stoodStill() {
    guard role == .leader, voterCount > 1 else { return }
    echoes.stalls += 1
    if echoes.stalls >= EchoWatch.lateChecks, takeStepDown() { stepDownHandingOver() }
  }

  private mutating func takeStepDown() -> Bool {
    guard ticks >= echoes.pauseEnd else { return false }
    echoes.pauseEnd = ticks + EchoWatch.pauseTimeouts * UInt64(settings.electionTicks)
    return true
  }
}
