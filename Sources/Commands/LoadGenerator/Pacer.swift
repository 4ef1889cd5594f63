import Glibc
import Primitives

/// When the requests of one connection are due.
///
/// A closed loop sends the next request when an answer arrives, so a slow server is asked less often,
/// and the waits that its slowness would have caused are never seen (coordinated omission). With a rate
/// given, requests are due at fixed instants whatever the server does: one that finds no free place
/// waits, and its latency counts from the instant it was due.
struct Pacer {
  /// Nanoseconds between requests; nil for a closed loop.
  private let interval: Double?
  private let origin: UInt64
  /// How many intervals after `origin` the next request is due.
  private var position: Double = 0
  private var random: RandomSource?

  /// - Parameters:
  ///   - rate: requests per second of this connection; nil for a closed loop.
  ///   - origin: when the first request is due, in nanoseconds.
  ///   - seed: makes the gaps random, as between independent clients (a Poisson process); nil for equal gaps.
  init(rate: Double?, origin: UInt64, seed: UInt64? = nil) {
    interval = rate.map { 1e9 / $0 }
    self.origin = origin
    random = seed.map { RandomSource(seed: $0) }
    if seed != nil { position = nextGap() }
  }

  /// The time between two requests, in intervals.
  private mutating func nextGap() -> Double {
    guard let draw: UInt64 = random?.below(1 << 32) else { return 1 }
    return -log(Double(draw + 1) / 0x1p32)
  }

  /// When the next request is due; nil if at any time.
  var nextDue: UInt64? {
    interval.map { origin + UInt64(position * $0) }
  }

  /// Takes a request's turn, if one is due.
  ///
  /// - Returns: the instant from which its latency counts; nil if none is due yet.
  mutating func take(now: UInt64) -> UInt64? {
    guard let due = nextDue else { return now }
    guard due <= now else { return nil }
    position += nextGap()
    return due
  }

  /// How many requests are due before `end` and have not had their turn; with random gaps, on average.
  func dueBefore(_ end: UInt64) -> UInt64 {
    guard let interval, end > origin else { return 0 }
    return UInt64(max(Double(end - origin) / interval - position, 0))
  }
}
