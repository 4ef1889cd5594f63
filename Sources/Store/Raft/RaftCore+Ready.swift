public import Primitives

// The way out: everything that has to be done, collected; and what the caller reports as done.

extension RaftCore {
  /// Whether ``takeReady()`` may have something to do. (It may still come back empty.)
  public var hasReady: Bool {
    // Mutating, because whoever only reads a value as large as this one is handed a copy of it.
    mutating get {
      needsFlush || !pending.messages.isEmpty || persistence.firstUnwritten <= log.lastIndex
        || handedOut < commit || persistence.isDirty(term: term, vote: vote)
        || acknowledgementToSend != nil || !pending.reads.isEmpty || !pending.failedReads.isEmpty
        || !reads.unsent.isEmpty || !pending.refusedProposals.isEmpty || !pending.logReads.isEmpty
        || !pending.snapshotsToSend.isEmpty || announced.role != role || announced.term != term
        || announced.leader != leader
    }
  }

  /// Takes what has to be done now. Everything in it counts as taken: it will not come again.
  public mutating func takeReady() -> Ready {
    // Mostly the followers and the own disk need the same entries: they get the same array.
    var shared: [Entry] = []
    if needsFlush, role == .leader { flush(sharing: &shared) }
    forwardReads()
    sendAcknowledgement()

    takeWrites(sharing: shared)
    if handedOut < commit {
      pending.committed = log.entries(
        from: handedOut.next, through: commit, maxBytes: settings.limits.committedBytesPerReady)
      handedOut = handedOut + UInt64(pending.committed.count)
    }
    let now = RoleChange(role: role, term: term, leader: leader)
    if now != announced {
      announced = now
      pending.roleChange = now
    }
    // Nothing may touch it after the exchange: it would be handed out as a copy.
    var ready = Ready()
    swap(&ready, &pending)
    return ready
  }

  private mutating func takeWrites(sharing shared: [Entry]) {
    let isDirty = persistence.isDirty(term: term, vote: vote)
    let last = log.lastIndex
    guard isDirty || persistence.firstUnwritten <= last else { return }
    if persistence.firstUnwritten <= last {
      if shared.first?.index == persistence.firstUnwritten, shared.last?.index == last {
        pending.entries = shared
      } else {
        pending.entries = log.entries(
          from: persistence.firstUnwritten, through: last, maxBytes: .max)
      }
    }
    let hardState = HardState(term: term, vote: vote, commit: commit)
    if hardState != persistence.written { pending.hardState = hardState }
    pending.ticket = persistence.begin(last: last, hardState: hardState, tick: ticks)
  }

  /// The write of this ticket, and all before it, are durable. For entries that have been replaced since,
  /// that means nothing.
  public mutating func persisted(_ ticket: PersistTicket) {
    persistence.complete(ticket)
    sendWhatIsDurable()
    commitWhatAQuorumHas()
    commitWhatIsPromised()
    if canPromiseCommits { needsFlush = true }
    trimTail()
  }

  /// Hands out the committed entries from `index` on once more: the state machine has no time for them yet.
  public mutating func postpone(from index: LogIndex) {
    invariant(index > applied && index <= handedOut, "entries were postponed that are applied, or were not handed out")
    handedOut = index.previous
  }

  /// The state machine has applied everything through `index`, which was handed out as committed.
  public mutating func applied(through index: LogIndex) {
    invariant(index <= handedOut, "entries were applied that were not handed out")
    guard index > applied else { return }
    applied = index
    trimTail()
  }

  /// Frees the entries that are kept for followers, who then get them from the disk.
  public mutating func dropTail(through index: LogIndex) {
    log.trimTail(toBytes: 0, through: min(index, applied, persistence.persistedIndex))
  }

  /// The bound for entries that stay in memory although they are durable and applied.
  @inline(__always) var keptTailBytes: Int {
    min(settings.limits.tailBytes, role == .leader ? .max : settings.limits.followerTailBytes)
  }

  /// Entries that are durable and applied are kept for followers up to a bound only.
  private mutating func trimTail() {
    let bound = keptTailBytes
    guard log.tailBytes > bound else { return }
    log.trimTail(toBytes: bound, through: min(applied, persistence.persistedIndex))
  }
}
