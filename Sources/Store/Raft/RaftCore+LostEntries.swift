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
//   4. The last entry of the doubtful term's leader, if that leader has stepped down and not restarted since. It had all
//      that was committed before its term, sent nothing that it didn't have, and never leads that term again. A leader
//      that has restarted proves nothing: it sends entries before it syncs them, and its followers may be a quorum.
//   5. The most up-to-date log among some *intact* voters, if all other voters together are no quorum. Proof: a commit
//      takes a quorum of the membership that held at the entry (`hasQuorumOfItsMembership`). If this member acknowledged
//      the entry and lacks it now, that membership is its newest, since a change of the members is never in doubt. So
//      one of the intact voters was in the quorum, and still has the entry. A voter that is itself in doubt or under
//      repair doesn't count: two of five may have lost the same entry.
//
// A request for a vote or pre-vote is a report for rule 3, in every release. Rules 4 and 5 take a `LogReport`, which the
// member asks for while it has no leader. For rules 3 and 5, a report counts only if its sender has left the
// doubtful term, and so accepts no more entries from that term's leader. The member in doubt therefore enters the next
// term, and its responses bring the others along.
//
// Worked example. A and B have acknowledged entry 8 in term 2, and C ends at 7. B's tail is damaged, and B and C start.
// C reports 7, but B has not heard from A, and refuses. A starts and reports 8; B refuses C again, and elects A.
//
// If A never returns, nothing can be proved. After damage, B and C then wait for an operator. But a tail that looks
// exactly like a torn write was almost certainly never acknowledged, so B waits only for `Settings.tornWriteTicks`, and
// then takes the best log of the voters that have reported. This is the one rule without a proof. B stays in doubt until
// rule 1 applies, so it counts as intact for nobody. But rule 1 then ends the other members' doubts too.
//
// Source: Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", 2018.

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

  /// The voters whose absence keeps this member from voting, if no leader appears: those that have not reported, or else
  /// those with the best log.
  public var awaitedVoters: [NodeID] {
    guard let doubt, isVoter || isOutgoingVoter, !settles(doubt, logEnd) else { return [] }
    let silent: [NodeID] = otherVoters.filter { doubt.reports[$0] == nil }
    let absent: [NodeID] = silent.filter { !isInContact(with: $0) }
    if !silent.isEmpty { return absent.isEmpty ? silent : absent }
    let best: LogEnd? = otherVoters.compactMap { doubt.reports[$0] }.max()
    return otherVoters.filter { doubt.reports[$0] == best }
  }

  /// Whether this member has waited in vain after a torn write, and votes without a proof.
  public var hasStoppedWaiting: Bool { doubt?.overdueTicks != nil }

  @inline(__always) public var logEnd: LogEnd { LogEnd(term: log.lastTerm, index: log.lastIndex) }

  /// An entry that this member has proposed since its start is committed. Whatever the member acknowledged before lies
  /// before that entry.
  public mutating func barrierCommitted(at index: LogIndex, term: Term) {
    guard let known = doubt?.safeEnd else { return }
    doubt?.safeEnd = min(known, LogEnd(term: term, index: index))
  }

  /// Whether a log with this end has every entry that this member may have acknowledged and lost.
  func coversLostEntries(_ end: LogEnd) -> Bool {
    if isRepairing, repairTerm.map({ end < LogEnd(term: $0, index: repairIndex) }) ?? true { return false }
    return doubt.map { settles($0, end) } ?? true
  }

  private func settles(_ doubt: TailDoubt, _ end: LogEnd) -> Bool {
    guard end < doubt.safeEnd else { return true }
    // A member under repair goes through the memberships of the past.
    if peersShareRelease, !isRepairing, tally(own: true, { doubt.intactLogs[$0.id].map { $0 > end } }) == .lost {
      return true
    }
    // The voter with the best log may have left since its report, or may be unable to win.
    if let overdue = doubt.overdueTicks, overdue >= TailDoubt.bestLogTimeouts * settings.electionTicks { return true }
    return otherVoters.allSatisfy { voter in doubt.reports[voter].map { $0 <= end } ?? hasStoppedWaiting }
  }

  private var otherVoters: [NodeID] { peers.filter { $0.isVoter || $0.isOutgoingVoter }.map(\.id) }

  // MARK: Reports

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

  mutating func answerInquiry(from asker: NodeID) {
    let isIntact: Bool = doubtTerm == nil && !isRepairing
    let report: Message.LogReport = Message.LogReport(end: logEnd, isIntact: isIntact, ledThrough: ledThrough)
    pending.messages.append(Message(from: id, to: asker, term: persistence.durableTerm, body: .logReport(report)))
  }

  mutating func handleLogReport(_ report: Message.LogReport, from sender: NodeID, in senderTerm: Term) {
    guard let known = doubt else { return }
    if report.ledThrough.term == known.term { doubt?.safeEnd = min(known.safeEnd, report.ledThrough) }
    if report.isIntact, senderTerm > known.term, otherVoters.contains(sender) { doubt?.intactLogs[sender] = report.end }
    if !settles(known, report.end), coversLostEntries(report.end) { hastenElection() }
  }

  // MARK: Waiting

  mutating func tickInDoubt() {
    if doubtTerm == nil { doubt = nil }
    guard doubt != nil, leader == nil else { return }
    if ticks % UInt64(settings.electionTicks) == 0 {
      for voter in otherVoters { sendPreVoteRequest(to: voter, isInquiry: true) }
    }
    // The time that a member spends alone gives no absent voter a chance to be preferred.
    guard doubt?.contacts.keys.contains(where: isInContact) == true else { return }
    doubt?.waitedTicks += 1
    if doubt?.overdueTicks == 0 { hastenElection() }
  }

  /// Machines boot one after the other, so the wait begins again with each voter that appears, until there is a quorum.
  mutating func noteContact(with sender: NodeID) {
    guard let known = doubt?.contacts.count, known < Limits.members || doubt?.contacts[sender] != nil else { return }
    if !isInContact(with: sender), otherVoters.contains(sender), tally(own: true, { isInContact(with: $0.id) }) != .won
    {
      doubt?.waitedTicks = 0
      if role == .preCandidate, !isPromotable { becomeFollower(term: term, leader: nil) }
    }
    doubt?.contacts[sender] = ticks
  }

  private func isInContact(with member: NodeID) -> Bool {
    doubt?.contacts[member].map { ticks - $0 <= UInt64(TailDoubt.contactTimeouts * settings.electionTicks) } ?? false
  }

  /// Lets the election timeout expire. This member's request then makes a voter with a better log campaign at once.
  private mutating func hastenElection() {
    if role == .follower, leader == nil { electionElapsed = electionTimeout }
  }
}
