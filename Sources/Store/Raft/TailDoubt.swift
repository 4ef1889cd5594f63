import Primitives

/// What a member has learned about the entries that its doubtful tail may have held. `RaftCore+LostEntries` has the
/// rules.
struct TailDoubt: Sendable {
  /// A member counts as absent after this many election timeouts, in each of which it was sent an inquiry.
  static let contactTimeouts: Int = 5
  /// For this many election timeouts after the wait, only the best reported log gets the vote.
  static let bestLogTimeouts: Int = 10

  /// The term of the leader that sent the entries.
  let term: Term
  /// A log that reaches this end has all of them that were committed.
  var safeEnd: LogEnd
  /// The latest report of each voter. An earlier one may name entries that a crash has taken back.
  var reports: [NodeID: LogEnd] = [:]
  /// The latest report of each voter that has said that it has lost nothing.
  var intactLogs: [NodeID: LogEnd] = [:]
  /// The tick at which each member was last heard.
  var contacts: [NodeID: UInt64] = [:]
  var waitedTicks: Int = 0
  /// Nil if the member waits until it has a proof.
  private let timeoutTicks: Int?

  /// Nil for a start without a doubtful tail.
  init?(_ start: StartState, _ settings: Settings) {
    guard let term = start.doubtTerm else { return nil }
    (self.term, safeEnd) = (term, LogEnd(term: term.next, index: .zero))
    timeoutTicks = start.isTorn ? settings.tornWriteTicks : nil
  }

  /// The time since the wait has ended; nil while it lasts.
  var overdueTicks: Int? { timeoutTicks.flatMap { waitedTicks >= $0 ? waitedTicks - $0 : nil } }
}
