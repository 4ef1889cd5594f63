public import Primitives

// Voting after a loss of entries
// ==============================
//
// The problem. Raft keeps a committed entry because a member that has acknowledged it refuses every candidate that
// lacks it. A member whose disk has lost the entry can't compare any more.
//
// The design. Such a member compares a candidate's log with an upper bound of what it may have acknowledged, and
// campaigns only once its own log reaches that bound. Following a leader needs no care: the member acknowledges only
// what it has on disk again.
//
// - After a *repair*, the log is empty. The bound is a barrier: an entry that the others committed while the member was
//   down.
// - After a crash, the log may have a *doubtful tail*: entries from the leader of one term, which were either never
//   synced, or acknowledged and then damaged. The bound is the lowest of these that the member knows:
//   1. Any entry of a later term. Its leader had all committed entries.
//   2. A barrier, which here is any entry that the member has proposed since its start.
//   3. The most up-to-date log among the other voters, once *all* of them have reported theirs. An entry that none of
//      them has either was never committed, or has no copy left. So a cluster starts although every member's tail is
//      torn.
//
// A request for a vote or pre-vote is such a report, in every release. It counts only if its sender has left the
// doubtful term, and so accepts no more entries from that term's leader. The member in doubt therefore enters the next
// term, and its responses bring the others along.
//
// Worked example. A and B have acknowledged entry 8 in term 2, and C ends at 7. B's tail is damaged, and B and C start.
// C reports 7, but B has not heard from A, and refuses. A starts and reports 8; B refuses C again, and elects A.
//
// What is left out: if A never returns, B and C wait for an operator, even if B's write was merely torn.
//
// Source: Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", 2018.

/// The term and index of a log's last entry. The greater of two is the more up-to-date.
struct LogEnd: Comparable, Sendable {
  var term: Term
  var index: LogIndex

  static func < (left: LogEnd, right: LogEnd) -> Bool { (left.term, left.index) < (right.term, right.index) }
}

/// What a member has learned about the entries that its doubtful tail may have held.
struct TailDoubt: Sendable {
  /// The term of the leader that sent them.
  let term: Term
  /// A log that reaches this end has all of them that were committed.
  var safeEnd: LogEnd
  /// The latest report of each voter. An earlier one may name entries that a crash has taken back.
  var reports: [NodeID: LogEnd] = [:]

  init(term: Term) { (self.term, safeEnd) = (term, LogEnd(term: term.next, index: .zero)) }
}

extension RaftCore {
  /// Whether this member has yet to get back the entries before its repair's barrier. They are committed, so its
  /// acknowledgements of them count for no commit.
  @inline(__always) public var isRepairing: Bool { persistence.persistedIndex < repairIndex }

  /// The term of this member's doubtful tail; nil if it has none, or once its log on disk has all that the tail may
  /// have held.
  public var doubtTerm: Term? {
    guard let doubt else { return nil }
    let index: LogIndex = persistence.persistedIndex
    return LogEnd(term: log.term(at: index) ?? .zero, index: index) < doubt.safeEnd ? doubt.term : nil
  }

  /// The voters that a member with a doubtful tail has yet to hear from, if no leader appears.
  public var awaitedVoters: [NodeID] {
    guard let doubt else { return [] }
    return otherVoters.filter { doubt.reports[$0] == nil }
  }

  /// An entry that this member has proposed since its start is committed. Whatever the member acknowledged before lies
  /// before that entry.
  public mutating func barrierCommitted(at index: LogIndex, term: Term) {
    guard let known = doubt?.safeEnd else { return }
    doubt?.safeEnd = min(known, LogEnd(term: term, index: index))
  }

  /// Whether a log with this end has every entry that this member may have acknowledged and lost.
  func coversLostEntries(_ end: LogEnd) -> Bool {
    if isRepairing, repairTerm.map({ end < LogEnd(term: $0, index: repairIndex) }) ?? true { return false }
    guard let doubt, end < doubt.safeEnd else { return true }
    return otherVoters.allSatisfy { voter in doubt.reports[voter].map { $0 <= end } ?? false }
  }

  private var otherVoters: [NodeID] { peers.filter { $0.isVoter || $0.isOutgoingVoter }.map(\.id) }

  /// Takes a request for a vote or pre-vote as a report of its sender's log.
  mutating func noteReport(_ request: Message.VoteRequest, from sender: NodeID, in senderTerm: Term) {
    // This member's own pre-votes don't reach a voter whose promotion it has missed.
    let isOwed: Bool = !isPromotable || !otherVoters.contains(sender)
    if isOwed, !owedReports.contains(sender), owedReports.count < Limits.members { owedReports.append(sender) }
    guard let doubtTerm, otherVoters.contains(sender) else { return }
    if senderTerm > doubtTerm {
      doubt?.reports[sender] = LogEnd(term: request.lastTerm, index: request.lastIndex)
    } else if term == doubtTerm, !hearsLeader {
      // Waiting for another member's request keeps a member that is merely cut off from deposing a sound leader.
      becomeFollower(term: term.next, leader: nil)
    }
  }

  /// At its election timeout, a member that may not campaign still reports its log to those that have asked for its
  /// vote, and to all voters if it is in doubt. It ignores the responses, except for their terms.
  /// A pre-candidate reports to those askers that its requests leave out.
  mutating func sendReports() {
    let voters: [NodeID] = doubtTerm == nil || role == .preCandidate ? [] : otherVoters
    for voter in voters + owedReports.filter({ !voters.contains($0) }) { sendPreVoteRequest(to: voter) }
    owedReports = []
  }
}
