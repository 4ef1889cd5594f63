import Primitives

// A leader that contradicts the committed log
// ===========================================
//
// The problem. Raft assumes that every leader has all committed entries, so a follower compares only what lies behind
// its commit index. That fails once a majority has lost entries, for example to older images of its disks. A member
// that kept them would acknowledge entries that it doesn't have, and answer reads from another history.
//
// The design. In each term a follower compares its committed log with the leader's, until the two are known to match.
// It acknowledges nothing that conflicts. It reports a *contradiction* only on evidence that no sound cluster can
// produce, however late a message comes:
//
// 1. An entry that the leader calls committed can't be in one log with the follower's committed entries. Appends,
//    snapshots and read indexes each name such an entry. A conflict with an uncommitted entry proves nothing: a crash
//    may have taken back the follower's term, and the leader may be a deposed one.
// 2. A read index lies below what the follower had committed when it asked.
//
// No read comes before that evidence. A read index names an entry of the leader's own term. If the follower has
// committed that far, rule 1 compares the entry, and equal terms mean equal logs up to there. Otherwise the read waits
// for the commit index, which advances only over entries that match the leader's.
//
// What is left out: a majority that has also lost its term may use that term again, and then terms can't tell the logs
// apart. The state machine's hashes do. A snapshot beyond the commit index replaces the log without a comparison.

extension RaftCore {
  /// Through this index the log is known to equal the leader's. Only that leader makes entries of the current term.
  @inline(__always) var agreedIndex: LogIndex { log.lastTerm == term ? log.lastIndex : matched }

  /// Whether an append conflicts with the committed log, and so must not be answered. The leader repeats it with its
  /// newest commit index.
  mutating func conflictsWithCommitted(_ append: Message.Append) -> Bool {
    let previous: LogIndex = append.previousIndex
    let end: LogIndex = min(previous + UInt64(append.entries.count), commit)
    for index in [min(end, append.commit), end] where index >= previous {
      let sent: Term = index == previous ? append.previousTerm : append.entries[Int(index - previous) - 1].term
      guard conflictsWithCommitted(index, term: sent) else { continue }
      if index <= append.commit { contradictedIndex = index }
      return true
    }
    return false
  }

  /// Compares an entry that the leader has committed, and records a contradiction.
  mutating func isContradicted(byCommitted index: LogIndex, term: Term) -> Bool {
    guard conflictsWithCommitted(index, term: term) else { return false }
    contradictedIndex = min(index, commit)
    return true
  }

  /// Compares the leader's answer to a read request, and records a contradiction.
  mutating func isContradicted(byReadIndex index: LogIndex, commitAtRequest: LogIndex) -> Bool {
    guard index < commitAtRequest else { return matched < commit && isContradicted(byCommitted: index, term: term) }
    contradictedIndex = commitAtRequest
    return true
  }

  /// Whether no log can have both this entry and the member's committed entries. Terms never fall along a log.
  private func conflictsWithCommitted(_ index: LogIndex, term: Term) -> Bool {
    guard min(index, commit) > .zero, let newest: Term = log.term(at: commit) else { return false }
    if index > commit { return term < newest }
    return log.term(at: index).map { $0 != term } ?? (term > newest)
  }
}
