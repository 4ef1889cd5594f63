/// How long a read round takes when nothing else delays it.
///
/// The estimate drops at once after a shorter round and rises slowly after longer ones, so that a burst of load isn't
/// mistaken for network latency.
public struct RoundTrip: Sendable {
  /// At this round-trip time and above, rounds overlap: making a read wait for the previous round would cost more than
  /// an extra round costs the members.
  private static let longNanoseconds: UInt64 = 2_000_000

  /// Zero before the first round.
  public private(set) var nanoseconds: UInt64 = 0

  public init() {}

  /// Whether rounds should overlap.
  public var isLong: Bool { nanoseconds >= Self.longNanoseconds }

  public mutating func note(nanoseconds measured: UInt64) {
    nanoseconds = min(measured, nanoseconds + Self.longNanoseconds / 4)
  }
}
