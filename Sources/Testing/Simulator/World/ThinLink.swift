import Primitives
import Replica

/// The way to one member carries only so many bytes a second, so a heartbeat waits behind a snapshot's chunk or a large
/// append.
struct ThinLink {
  /// The transport drops what a link hasn't room for.
  static let longestQueue: Duration = .seconds(3)

  /// The place of the member that receives by it.
  let member: Int
  let bytesPerSecond: UInt64
  /// When all that was sent so far has passed.
  private var freeAt: Instant = .origin

  init(member: Int, bytesPerSecond: UInt64) {
    self.member = member
    self.bytesPerSecond = bytesPerSecond
  }

  /// One world in eight has one. It is drawn apart from the swarm, so that no other draw depends on it.
  init?(seed: UInt64, memberCount: Int) {
    guard seed % 8 == 7 else { return nil }
    var random = RandomSource(seed: seed)
    // Simulated states are small: one takes from a part of a second to several.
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
