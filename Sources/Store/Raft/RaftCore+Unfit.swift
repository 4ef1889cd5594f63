import Primitives

// A leader that hears a quorum may still get nothing done. It then makes way for a follower.

/// Measures how long a quorum takes to echo a heartbeat.
struct EchoWatch: Sendable {
  /// So many checks must find a round unanswered for two election timeouts, without a quick round between them.
  static let lateChecks: Int = 3
  /// A member steps down for that once in so many election timeouts: the others may be as slow.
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
  /// A quorum that answers heartbeats may include a member whose disk takes nothing. The voters that this leader doesn't
  /// reach may be within reach of a follower.
  mutating func transferIfCommitsStall() {
    let isStalled: Bool = commit == commitStall.index && commit < log.lastIndex
    commitStall = (commit, isStalled ? commitStall.ticks + settings.electionTicks : 0)
    guard commitStall.ticks >= settings.diskStallTicks, peers.contains(where: { $0.isVoter && !$0.isActive }),
      let successor = peers.first(where: { $0.isVoter && $0.isActive && $0.match > commit })
    else { return }
    commitStall.ticks = 0
    transferLeadership(to: successor.id)
  }

  /// Whether this leader should step down because its link is so congested that all it hears is old.
  mutating func checkEchoes() -> Bool {
    echoes.stalls = 0
    guard settings.watchesEchoes else { return false }
    if quorumValue(own: .max, { $0.echoedRound }) >= echoes.round {
      if echoes.misses == 0 { echoes.lateChecks = 0 }
      // The next heartbeat carries the new number.
      reads.lastRound &+= 1
      (echoes.round, echoes.misses) = (reads.lastRound, 0)
      return false
    }
    echoes.misses += 1
    if echoes.misses > 1 { echoes.lateChecks += 1 }
    return echoes.lateChecks >= EchoWatch.lateChecks && takeStepDown()
  }

  /// The process stood still for an election timeout, without ticks. A leader that keeps doing so steps down: its
  /// followers give it up each time, and hear it again before they have elected another.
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
