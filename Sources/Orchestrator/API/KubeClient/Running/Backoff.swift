import HostEnvironment
import Primitives

/// Waits between attempts: doubling, with jitter, up to a limit.
public struct Backoff: Sendable {
  private let first: Duration
  private let last: Duration
  private var current: Duration

  public init(first: Duration, last: Duration) {
    self.first = first
    self.last = last
    current = first
  }

  public mutating func next() -> Duration {
    defer { current = backoffDelay(first: current, doublings: 1, last: last) }
    return current * Double.random(in: 0.5...1, using: &HostRandom.source)
  }

  public mutating func reset() { current = first }
}
