import Primitives
import Replica

/// When an event loop asks for a view that its linearizable reads may be answered from.
///
/// # The problem
/// A question goes to the leader, and from there to the others, and all that comes back: up to eight messages between
/// three members, each with a system call and a wake-up at either end. Asked again as soon as the last answer is there,
/// under full load they cost a quarter of all CPU time.
///
/// # The design
/// One question at a time, for all reads that came since the last one. No read waits for others beyond the member's
/// `BatchWait`, which is zero unless the processor is the bottleneck. Few reads are asked for at once. Behind many, the
/// next question waits until the last one is a millisecond old, or up to three where it was for hundreds, and has more of
/// them to ask for; but no longer than until nearly all are back that were here together lately. Clients that wait for their
/// answers would otherwise wait for each other.
///
/// On a busy loop with slow clients, `ReadWindow` keeps the questions further apart.
///
/// Between distant members a question doesn't wait for the last one's answer: up to eight leave in each round trip.
///
/// The replica has no clock finer than its heartbeat, so the waiting is done here.
struct ReadPace {
  private var askedAt: Instant?
  private var count = 0
  /// The last question has no answer yet.
  private var isAsking = false
  /// The most reads that were here at once: those asked for, and those that waited behind them. Falls slowly.
  private var together = 0
  private var roundTrip: RoundTrip = RoundTrip()
  private var window: ReadWindow = ReadWindow()

  enum Decision: Equatable {
    case ask
    /// The answer to the last question decides.
    case awaitAnswer
    case wait(until: Instant)
  }

  /// Whether the reads that wait may be asked for.
  mutating func decide(for waiting: Int, within wait: BatchWait, at now: Instant) -> Decision {
    guard let askedAt else { return .ask }
    if let end = window.end(after: askedAt, within: wait, at: now) { return .wait(until: end) }
    let interval: UInt64 = min(Limits.interval(behind: count), wait.nanoseconds)
    together = max(together, isAsking ? count + waiting : waiting)
    if isAsking, roundTrip.isLong {
      let due = askedAt.advanced(byNanoseconds: max(roundTrip.nanoseconds / 8, interval))
      return now >= due ? .ask : .wait(until: due)
    }
    // An answer that takes this long may never come, and these reads have time-outs of their own.
    if isAsking { return now < askedAt.advanced(by: Limits.patience) ? .awaitAnswer : .ask }
    let due = askedAt.advanced(byNanoseconds: interval)
    return count < Limits.many || waiting >= together - together / 8 || now >= due ? .ask : .wait(until: due)
  }

  /// A question for `count` reads leaves.
  mutating func asked(for count: Int, at now: Instant) {
    askedAt = now
    self.count = count
    isAsking = true
    together = max(count, together - together / 16)
  }

  /// The answer to the question that left at `start` has come, or none will.
  mutating func answered(askedAt start: Instant, at now: Instant) {
    if start == askedAt { isAsking = false }
    roundTrip.note(nanoseconds: now.nanoseconds(since: start))
  }

  /// Takes the time from a connection's responses to the next read on it.
  mutating func noteTurnaround(from answeredAt: Instant, to now: Instant, within wait: BatchWait) {
    window.note(answeredAt: answeredAt, readAt: now, within: wait)
  }

  enum Limits {
    /// Nanoseconds from a question for `count` reads to the next. Reading for hundreds takes its time anyway.
    static func interval(behind count: Int) -> UInt64 {
      UInt64(min(max(count, 100), 300)) * 10_000
    }
    /// From so many reads on, a question counts as one of many.
    static let many = 8
    static let patience = Duration.milliseconds(10)
  }
}
