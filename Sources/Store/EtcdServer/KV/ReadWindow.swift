import Primitives
import Replica

/// The part of `ReadPace` that sets a least time between the ReadIndex rounds of a busy event loop.
///
/// # The problem
/// A ReadIndex round costs messages between the members, each with a system call and a wake-up at both ends. A fast
/// client fills the rounds by itself, since it sends while the last round is under way. A thousand clients in a busy Go
/// process don't: their reads trickle in, and the rounds take a third of the members' CPU time.
///
/// # The design
/// The loop measures its clients' *turnaround*: the time from a write of responses to the next read on that connection.
/// While the loop is busy, a round begins at most once in a quarter of the mean turnaround, or in the member's
/// `BatchWait` if that is shorter. So the clients' cycles grow by at most an eighth on average.
///
/// # An example
/// A hundred connections each send their next requests 20 ms after their responses. A round then begins every 5 ms.
/// When they stop, and a lone client goes on, the window closes within 100 ms.
struct ReadWindow {
  enum Limits {
    /// The number of turnarounds in a mean.
    static let samples: UInt64 = 64
    /// The loop is busy if it takes those samples within this time, and their mean is used for as long.
    static let busyNanoseconds: UInt64 = 100_000_000
    static let windowsPerTurnaround: UInt64 = 4
    /// A shorter window doesn't pay for its timer.
    static let shortestNanoseconds: UInt64 = 500_000
  }

  /// The least time between two rounds; zero while the window is closed.
  private var nanoseconds: UInt64 = 0
  /// When the last mean was taken.
  private var measuredAt: Instant = .origin
  /// The turnarounds since then, and their sum in nanoseconds.
  private var count: UInt64 = 0
  private var sum: UInt64 = 0

  /// Takes the turnaround of a connection that is read for the first time since its responses were written.
  mutating func note(answeredAt: Instant, readAt now: Instant, within wait: BatchWait) {
    guard wait != .zero, now > answeredAt else { return }
    // The cap keeps a connection that was idle for minutes from outweighing the others.
    sum += min(now.nanoseconds(since: answeredAt), 2 * Limits.windowsPerTurnaround * wait.nanoseconds)
    count += 1
    guard count == Limits.samples else { return }
    let wanted: UInt64 = sum / count / Limits.windowsPerTurnaround
    nanoseconds = wanted >= Limits.shortestNanoseconds && isRecent(at: now) ? wanted : 0
    (measuredAt, count, sum) = (now, 0, 0)
  }

  /// The earliest start of the round after the one that began at `last`; nil if it may begin now.
  func end(after last: Instant, within wait: BatchWait, at now: Instant) -> Instant? {
    let end: Instant = last.advanced(byNanoseconds: min(nanoseconds, wait.nanoseconds))
    return now < end && isRecent(at: now) ? end : nil
  }

  private func isRecent(at now: Instant) -> Bool { now < measuredAt.advanced(byNanoseconds: Limits.busyNanoseconds) }
}
