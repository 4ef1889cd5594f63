/// How long a read round takes when nothing else delays it.
///
/// It follows a shorter round at once and longer ones slowly, so a busy moment isn't mistaken for distance.
public struct RoundTrip: Sendable {
  /// From here on, waiting for the round before costs a read more than a round of its own costs the members.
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
