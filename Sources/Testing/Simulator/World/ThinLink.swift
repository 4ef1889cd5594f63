import Primitives
import Replica

/// A low-bandwidth link to one member, on which a heartbeat waits behind a snapshot chunk or a large append.
struct ThinLink {
  /// The transport drops what a link hasn't room for.
  static let longestQueue: Duration = .seconds(3)

  /// The position of the member at the receiving end.
  let member: Int
  let bytesPerSecond: UInt64
  /// When the link finishes transmitting the messages queued so far.
  private var freeAt: Instant = .origin

  init(member: Int, bytesPerSecond: UInt64) {
    self.member = member
    self.bytesPerSecond = bytesPerSecond
  }

  /// One seed in eight has a thin link. It uses its own random source, not the swarm's, so it affects no other draw.
  init?(seed: UInt64, memberCount: Int) {
    guard seed % 8 == 7 else { return nil }
    var random = RandomSource(seed: seed)
    // Simulated states are small: at this rate, sending one takes from a fraction of a second to several seconds.
    self.init(member: Int(random.below(UInt64(memberCount))), bytesPerSecond: (8 << 10) << random.below(4))
  }

  /// How long a message takes to pass, in nanoseconds; nil if it is dropped.
  mutating func carry(_ message: PeerMessage, at now: Instant) -> UInt64? {
    guard freeAt <= now.advanced(by: Self.longestQueue) else { return nil }
    var bytes: [UInt8] = []
    message.encode(into: &bytes)
    freeAt = max(freeAt, now).advanced(byNanoseconds: UInt64(bytes.count) * 1_000_000_000 / bytesPerSecond)
    return freeAt.nanoseconds(since: now)
  }
}
