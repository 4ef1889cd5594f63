import MVCC
import Primitives
import Raft

/// Reads that want to see everything acknowledged before they were asked.
///
/// One round of ReadIndex serves all reads that wait when it starts; those that come while it runs wait
/// for the next one, because the round's answer was true before they asked. A confirmed read is released
/// when the state machine has *published* the index that the round named. Source: Ongaro, "Consensus",
/// section 6.4.
///
/// Between members that are close, one round runs at a time, which keeps rounds few. Between distant ones that would
/// cost a read up to two round trips, so rounds overlap. The event loops' `ReadPace` bounds their rate.
struct ReadQueue {
  struct Waiting {
    let token: UInt64
    let sink: any ReplySink
    let deadline: Instant
  }

  private struct Confirmed {
    let index: LogIndex
    var reads: [Waiting]
  }

  private struct Round {
    let context: UInt64
    var reads: [Waiting]
    let startedAt: Instant
  }

  private var waiting: [Waiting] = []
  /// Those under way, the oldest first.
  private var rounds: [Round] = []
  private var roundTrip: RoundTrip = RoundTrip()
  private var confirmed: [Confirmed] = []
  private var nextContext: UInt64 = 1
  private(set) var count = 0

  /// Queues a read; false where too many wait.
  mutating func append(_ read: Waiting) -> Bool {
    guard count < ReplicaLimits.pendingReads else { return false }
    waiting.append(read)
    count += 1
    return true
  }

  /// Starts a round for all that wait, if one may start; returns its context.
  ///
  /// After five heartbeats without an answer another round starts, in case messages were lost. The earlier rounds stay
  /// open: their answers may only be late.
  mutating func startRound(now: Instant, heartbeat: Duration) -> UInt64? {
    if let newest = rounds.last, now.nanoseconds(since: newest.startedAt) / 5 >= heartbeat.wholeNanoseconds {
      // A round serves its own reads and those before it. The requests' timeout so bounds the rounds.
      rounds.removeFirst(rounds.prefix { $0.reads.isEmpty }.count)
      if rounds.isEmpty, waiting.isEmpty { return nil }
    } else if waiting.isEmpty || rounds.count >= (roundTrip.isLong ? ReplicaLimits.readRounds : 1) {
      return nil
    }
    let context = nextContext
    nextContext += 1
    rounds.append(Round(context: context, reads: waiting, startedAt: now))
    waiting = []
    return context
  }

  /// Also confirms the earlier rounds, whose answers may be lost: their reads came before this round began.
  mutating func confirmed(context: UInt64, index: LogIndex, now: Instant) {
    guard var last = rounds.firstIndex(where: { $0.context == context }) else { return }
    roundTrip.note(nanoseconds: now.nanoseconds(since: rounds[last].startedAt))
    while last >= 0 {
      confirmed.append(Confirmed(index: index, reads: rounds.removeFirst().reads))
      last -= 1
    }
  }

  /// Puts the round's reads back, so that the next round takes them. Later rounds go too, to keep the deadlines' order.
  mutating func roundFailed(context: UInt64) {
    guard let first = rounds.firstIndex(where: { $0.context == context }) else { return }
    waiting = rounds[first...].flatMap(\.reads) + waiting
    rounds.removeSubrange(first...)
  }

  /// Answers every read whose index has been applied and published.
  mutating func release(
    through applied: LogIndex, view: StoreView, term: Term, into effects: inout Effects
  ) {
    while let first = confirmed.first {
      guard first.index <= applied else { break }
      for read in first.reads {
        effects.deliver(
          Reply(token: read.token, outcome: .readable(view, term: term)), to: read.sink)
      }
      count -= first.reads.count
      confirmed.removeFirst()
    }
  }

  mutating func giveUpExpired(
    now: Instant, into effects: inout Effects, counters: inout ReplicaStatus.Counters
  ) {
    // A confirmed read, too, may wait for ever: for entries that don't reach this member.
    var expired = 0
    for position in confirmed.indices {
      expired += ReadQueue.giveUpExpired(in: &confirmed[position].reads, now: now, into: &effects)
    }
    for position in rounds.indices {
      expired += ReadQueue.giveUpExpired(in: &rounds[position].reads, now: now, into: &effects)
    }
    expired += ReadQueue.giveUpExpired(in: &waiting, now: now, into: &effects)
    count -= expired
    counters.readsFailed += UInt64(expired)
  }

  /// Stops the program if a read is lost or counted twice. O(rounds).
  func validate() {
    let queued: Int = confirmed.reduce(0) { $0 + $1.reads.count } + rounds.reduce(0) { $0 + $1.reads.count }
    invariant(count == queued + waiting.count && count <= ReplicaLimits.pendingReads, "waiting reads are miscounted")
    for (one, two) in zip(rounds, rounds.dropFirst()) {
      invariant(one.context < two.context, "rounds of reads are out of order")
    }
  }

  /// - Parameter reads: in order of their deadlines.
  /// - Returns: how many there were.
  private static func giveUpExpired(in reads: inout [Waiting], now: Instant, into effects: inout Effects) -> Int {
    let expired = reads.prefix { $0.deadline <= now }.count
    for read in reads.prefix(expired) {
      effects.fail(read.token, .timedOut, to: read.sink)
    }
    reads.removeFirst(expired)
    return expired
  }
}

extension ReplicaCore {
  /// Asks for a linearizable view. One call for all reads of a burst: the answer serves them all.
  public mutating func requestRead(token: UInt64, sink: any ReplySink) {
    let read = ReadQueue.Waiting(
      token: token, sink: sink, deadline: now.advanced(by: settings.requestTimeout))
    if !reads.append(read) {
      effects.fail(token, .tooManyRequests, to: sink)
    }
  }

  mutating func startReadRound() {
    guard leader != nil,
      let context = reads.startRound(now: now, heartbeat: settings.heartbeatInterval)
    else { return }
    counters.readRounds += 1
    raft.requestRead(context: context)
  }
}
