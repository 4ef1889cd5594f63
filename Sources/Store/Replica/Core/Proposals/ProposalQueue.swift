import MVCC
import Primitives
import Raft

/// Clients' commands, from their arrival until their answer.
///
/// A batch waits in the inbox until the log is free. `propose` joins the inbox into entries, which are pending until
/// this member applies them. The queue answers every batch that it takes exactly once: with results, or with an error.
struct ProposalQueue {
  /// Batches that are in no entry yet, in order of arrival.
  private var inbox: [ProposalBatch] = []
  private var inboxBytes = 0
  private var inboxCommands = 0
  /// Entries of other members' clients, for this leader to propose.
  private var forwarded: [ForwardedEntry] = []
  private var forwardedBytes = 0
  private var forwardedCommands = 0
  private var pending = PendingProposals()
  /// The term of the newest applied entry.
  private var appliedTerm = Term.zero
  /// The limit on waiting bytes, applied separately to local and to forwarded commands. An empty queue accepts one
  /// batch of any size.
  var byteLimit = ReplicaLimits.pendingProposalBytes
  /// How many commands were answered with an error.
  private(set) var failedCommands: UInt64 = 0

  /// Commands of this member's clients that have no answer yet.
  var waitingCommands: Int { pending.commands + inboxCommands }
  var waitingBytes: Int { pending.bytes + inboxBytes }
  /// When the oldest of them came.
  var oldestArrival: Instant? { (pending.oldest?.batches ?? inbox).first?.arrival }
  /// Bytes that the log has not been given yet.
  var unproposedBytes: Int { inboxBytes + forwardedBytes }
  var unproposedCommands: Int { inboxCommands + forwardedCommands }
  var hasOwn: Bool { !inbox.isEmpty }
  var hasForwarded: Bool { !forwarded.isEmpty }

  // MARK: Arriving

  /// Whether `batch` stays within the bounds on waiting commands and bytes.
  @inline(__always)
  func admits(_ batch: borrowing ProposalBatch) -> Bool {
    waitingCommands + batch.tokens.count <= ReplicaLimits.pendingProposals
      && (waitingBytes + batch.commands.count <= byteLimit || waitingCommands == 0)
  }

  mutating func append(_ batch: ProposalBatch, at now: Instant, deadline: Instant) {
    inboxBytes += batch.commands.count
    inboxCommands += batch.tokens.count
    var batch = batch
    (batch.arrival, batch.deadline) = (now, deadline)
    inbox.append(batch)
  }

  /// Takes another member's entry; false if too many bytes wait.
  mutating func append(_ entry: ForwardedEntry) -> Bool {
    guard forwardedBytes + entry.cost <= min(ReplicaLimits.forwardedBytes, byteLimit) || forwarded.isEmpty else {
      return false
    }
    forwardedBytes += entry.cost
    forwardedCommands += entry.count
    forwarded.append(entry)
    return true
  }

  /// This member no longer leads. The senders propose their entries again.
  mutating func dropForwarded() {
    forwarded = []
    forwardedCommands = 0
    forwardedBytes = 0
  }

  // MARK: Proposing

  /// Joins the inbox into entries. The leader proposes them; a follower sends them to `leader`.
  ///
  /// - Parameter namesTerm: whether all members read forwarded entries that name their term.
  mutating func propose(
    to raft: inout RaftCore, leader: NodeID, sequence: inout ProposalSequence, namesTerm: Bool, now: Instant,
    into effects: inout Effects
  ) {
    let isLeader = raft.role == .leader
    let term = raft.term
    var payloads: [[UInt8]] = []
    var others: [ForwardedEntry] = []
    // If the commands don't all fit into one proposal, hold back the same fraction of local and of forwarded bytes.
    let excess: Int = isLeader ? unproposedBytes - ReplicaLimits.bytesPerProposal : 0
    let (ownLeft, forwardedLeft): (Int, Int) =
      excess > 0 ? (inboxBytes * excess / unproposedBytes, forwardedBytes * excess / unproposedBytes) : (-1, -1)
    if isLeader {
      var count: Int = 0
      while count < forwarded.count, forwardedBytes > forwardedLeft {
        forwardedBytes -= forwarded[count].cost
        forwardedCommands -= forwarded[count].count
        count += 1
      }
      others = forwarded[..<count].filter { $0.term == nil || $0.term == term }
      payloads = others.map(\.payload)
      forwarded.removeFirst(count)
    }
    var entries: [PendingProposals.Entry] = []
    var position = 0
    while position < inbox.count, inboxBytes > ownLeft {
      let (payload, entry) = closeEntry(
        from: &position, sequence: &sequence, leader: leader, term: isLeader || namesTerm ? term : nil, now: now)
      payloads.append(payload)
      entries.append(entry)
      inboxBytes -= entry.bytes
      inboxCommands -= entry.count
    }
    inbox.removeFirst(position)

    if isLeader {
      if let time = sequence.time {
        for index in payloads.indices { CommandBatch.stamp(&payloads[index], at: time) }
      }
      switch raft.propose(payloads) {
      case .accepted:
        for entry in entries { pending.insert(entry) }
      case .notLeader, .refused, .forwarded:
        for other in others { other.refuse(into: &effects) }
        for entry in entries { fail(entry, .tooManyRequests, into: &effects) }
      }
    } else {
      for (payload, entry) in zip(payloads, entries) {
        pending.insert(entry)
        let message: PeerMessage =
          if let term = entry.term { .forwardInTerm(term, payload: payload) } else { .forward(payload: payload) }
        effects.sends.append((leader, message))
      }
    }
  }

  /// Joins batches, from `position` on, into one entry of bounded size.
  private mutating func closeEntry(
    from position: inout Int, sequence: inout ProposalSequence, leader: NodeID, term: Term?, now: Instant
  ) -> (payload: [UInt8], entry: PendingProposals.Entry) {
    let start = position
    var bytes = inbox[position].commands.count
    var count = inbox[position].tokens.count
    position += 1
    while position < inbox.count, bytes + inbox[position].commands.count <= ReplicaLimits.entryBytes {
      bytes += inbox[position].commands.count
      count += inbox[position].tokens.count
      position += 1
    }
    let header = sequence.header(count: count)
    var payload: [UInt8] = []
    payload.reserveCapacity(CommandBatch.headerSize + bytes + CommandBatch.timeSize)
    header.append(to: &payload)
    let batches = Array(inbox[start..<position])
    for batch in batches { payload.append(contentsOf: batch.commands) }
    let entry = PendingProposals.Entry(
      firstSequence: header.firstSequence, count: count, bytes: bytes, batches: batches,
      // The entry gets the latest deadline of its batches, so a re-proposed batch shares a newer batch's deadline.
      deadline: batches.reduce(now) { max($0, $1.deadline) }, leader: leader, term: term)
    return (payload, entry)
  }

  // MARK: Applying

  /// An entry of `term` is about to be applied.
  @inline(__always)
  mutating func willApply(term: Term) {
    guard term > appliedTerm else { return }
    appliedTerm = term
    requeueLost(before: term)
  }

  /// Puts the entries of terms before `term` back into the inbox. They get new sequence numbers.
  ///
  /// Once an entry of `term` is applied, these entries never will be. Terms only rise in a log, so a committed entry of
  /// an earlier term would have come first. And a leader never accepts an entry that was forwarded in another term.
  mutating func requeueLost(before term: Term) {
    let lost = pending.takeAll(before: term)
    guard !lost.isEmpty else { return }
    for entry in lost {
      inboxBytes += entry.bytes
      inboxCommands += entry.count
    }
    inbox.insert(contentsOf: lost.flatMap(\.batches), at: 0)
  }

  /// A snapshot has replaced the state. It may contain the pending entries, so none may be proposed again.
  mutating func snapshotInstalled(term: Term) {
    pending.forgetTerms()
    appliedTerm = term
  }

  /// Removes the pending entry that starts at `firstSequence`. The caller answers its clients.
  mutating func take(_ firstSequence: UInt64) -> PendingProposals.Entry? { pending.take(firstSequence) }

  // MARK: Failing

  mutating func fail(_ batch: ProposalBatch, _ error: ReplicaError, into effects: inout Effects) {
    failedCommands += UInt64(batch.tokens.count)
    for token in batch.tokens { effects.fail(token, error, to: batch.sink) }
  }

  private mutating func fail(_ entry: PendingProposals.Entry, _ error: ReplicaError, into effects: inout Effects) {
    for batch in entry.batches { fail(batch, error, into: &effects) }
  }

  /// The leader has refused an entry that this member forwarded.
  mutating func forwardRefused(firstSequence: UInt64, into effects: inout Effects) {
    if let entry = pending.take(firstSequence) { fail(entry, .tooManyRequests, into: &effects) }
  }

  /// Stops the program if the counts that bound the queue are wrong. O(n).
  func validate() {
    pending.validate()
    invariant(inboxBytes == inbox.reduce(0) { $0 + $1.commands.count }, "the inbox's bytes are miscounted")
    invariant(inboxCommands == inbox.reduce(0) { $0 + $1.tokens.count }, "the inbox's commands are miscounted")
    invariant(forwardedBytes == forwarded.reduce(0) { $0 + $1.cost }, "forwarded bytes are miscounted")
    invariant(forwardedCommands == forwarded.reduce(0) { $0 + $1.count }, "forwarded commands are miscounted")
  }

  /// Fails the commands whose deadline has passed. For a command that was already proposed, the outcome is unknown.
  mutating func giveUpExpired(leader: NodeID?, now: Instant, into effects: inout Effects) {
    for entry in pending.takeExpired(at: now) {
      fail(entry, entry.leader == leader ? .timedOut : .timedOutLeaderFailed, into: &effects)
    }
    let late = inbox.filter { $0.deadline <= now }
    if late.isEmpty { return }
    for batch in late {
      fail(batch, leader == nil ? .noLeader : .timedOut, into: &effects)
      inboxBytes -= batch.commands.count
      inboxCommands -= batch.tokens.count
    }
    inbox.removeAll { $0.deadline <= now }
  }
}

/// Commands of another member's clients, which this one was asked to propose as one entry.
struct ForwardedEntry {
  var from: NodeID
  var firstSequence: UInt64
  var count: Int
  var term: Term?
  var payload: [UInt8]

  /// The bytes that the entry counts against the queue's limit.
  var cost: Int { payload.count + ReplicaLimits.forwardedEntryCost }

  func refuse(into effects: inout Effects) {
    effects.sends.append((from, .forwardRefused(firstSequence: firstSequence)))
  }
}

extension CommandBatch {
  /// The header of an entry's payload; nil where it isn't a valid one.
  static func header(of payload: [UInt8]) -> Header? {
    payload.withUnsafeBytes { try? CommandBatchReader($0).header }
  }
}
