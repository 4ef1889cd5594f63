import Primitives

// The follower's side of replication.

extension RaftCore {
  mutating func handleAppend(_ append: Message.Append) {
    let last = append.previousIndex + UInt64(append.entries.count)
    if matched < commit, conflictsWithCommitted(append) { return }
    leaderCommit = append.commit
    if last <= commit {
      // The append is late or repeated.
      acceptCommitted(through: last)
      return
    }
    if append.previousIndex >= commit {
      guard log.term(at: append.previousIndex) == append.previousTerm else {
        reject(append)
        return
      }
    }
    // Without room for more, the follower only confirms the position; the leader will come again.
    if log.tailBytes > settings.limits.unappliedBytes {
      accept(through: max(commit, append.previousIndex))
      return
    }
    for entry in append.entries where entry.index > commit {
      if entry.index <= log.lastIndex {
        if log.term(at: entry.index) == entry.term { continue }
        truncateLog(from: entry.index)
      }
      log.append(entry)
      if entry.kind == .membership {
        recordMembership(of: entry)
        adoptMembership()
      }
    }
    accept(through: last)
    advanceCommit(to: min(append.commit, last))
    commitWhatIsPromised()
  }

  /// The log equals the leader's through `index`, and the leader shall hear of it.
  mutating func accept(through index: LogIndex) {
    matched = max(matched, index)
    owesAcknowledgement = true
  }

  /// Accepts entries that are committed here already, and the later ones that are known to be the leader's too.
  mutating func acceptCommitted(through index: LogIndex) { accept(through: max(index, min(commit, agreedIndex))) }

  /// Tells the leader the last place where the logs may agree: no entry there or before can have a later
  /// term than the leader's. A whole term of entries is passed over in a round trip, not one entry.
  private mutating func reject(_ append: Message.Append) {
    let (index, term) = log.lastPosition(
      atOrBefore: append.previousIndex, termAtMost: append.previousTerm)
    guard let leader else { return }
    send(
      to: leader,
      .appendRejected(
        .init(rejectedIndex: append.previousIndex, hintIndex: index, hintTerm: term)))
  }

  private mutating func truncateLog(from index: LogIndex) {
    invariant(index > commit, "a committed entry would be replaced")
    log.truncate(from: index)
    persistence.truncated(from: index)
    dropMemberships(from: index)
  }

  /// The acknowledgement that may be sent now, if one is owed.
  @inline(__always) var acknowledgementToSend: LogIndex? {
    guard owesAcknowledgement, role == .follower, leader != nil else { return nil }
    // Before the term is durable, a crash could bring back an earlier one, and with it an earlier
    // leader that replaces what is promised here.
    guard persistence.durableTerm == term else { return nil }
    let index = min(matched, persistence.persistedIndex)
    if log.tailBytes > keptTailBytes, waitsForApply(toAcknowledge: index) { return nil }
    return index == matched || index > acknowledged ? index : nil
  }

  /// Whether a follower with a backlog in memory delays an acknowledgement. The leader's window then bounds the
  /// backlog, even if the disk is faster than the state machine. Applying needs no peer, so the delay ends.
  private func waitsForApply(toAcknowledge index: LogIndex) -> Bool {
    // One entry may take seconds after it was handed out. Acknowledgements that a commit may need don't wait for that.
    handedOut < commit || (applied < commit && index <= leaderCommit)
  }

  mutating func sendAcknowledgement() {
    guard let index = acknowledgementToSend, let leader else { return }
    acknowledged = index
    owesAcknowledgement = index < matched
    send(to: leader, .appendAccepted(index))
  }

  // MARK: Commit

  /// Takes the leader's commit index. The leader goes by acknowledgements, but a disk that has lost a write may have
  /// the entries back that the write replaced.
  @inline(__always) mutating func followCommit(_ index: LogIndex) {
    if index > commit { advanceCommit(to: min(index, agreedIndex)) }
  }

  /// Commits what the leader has promised and this member has on disk by now.
  ///
  /// Enough others have it on disk, so with this member they are a quorum. Whoever of them finds out first may say so.
  /// Of what came before the leader's term that is true as soon as an entry of that term is among it, as everywhere.
  mutating func commitWhatIsPromised() {
    guard promisedCommit > commit, role != .leader else { return }
    // As for an acknowledgement: what a crash could take back counts for nothing.
    let durable = persistence.durableTerm == term ? persistence.persistedIndex : .zero
    let reached = min(promisedCommit, matched, durable)
    guard reached > commit, log.term(at: reached) == term else { return }
    advanceCommit(to: reached)
  }

  /// Everything through `index` is committed.
  mutating func advanceCommit(to index: LogIndex) {
    guard index > commit else { return }
    invariant(index <= log.lastIndex, "an entry is committed that is not in the log")
    if role == .leader {
      var next = commit.next
      while next <= index {
        uncommittedBytes &-= log[next].cost
        next = next.next
      }
      needsFlush = true
    }
    commit = index
  }
}
