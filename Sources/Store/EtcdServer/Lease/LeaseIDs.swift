import Foundation
import Primitives

/// Ids for leases whose clients leave the choice to the server: positive, and as good as unique. Like etcd's they grow
/// with time, so that leases are listed as they were granted.
///
/// The upper 45 bits count pieces of 64 microseconds since 2025, which lasts until 2096; the lower 18 bits are chosen
/// once for each event loop. Should an id exist already, the grant is refused and the client tries again.
///
/// Reserved ids, which guests can't use (`GuestPolicy`), have a fixed pattern in their upper 16 bits. Their time wraps
/// every 19 hours.
struct LeaseIDs {
  private static let beginning = 1_735_689_600.0
  private let loop = Int64.random(in: 0..<1 << 18)
  private var last: Int64 = 0
  /// Whether the ids are reserved ones.
  private let reserves: Bool
  /// Arbitrary. Ordinary ids reach it in 2084.
  private static let reservedPattern: Int64 = 0x6B38

  init(reserves: Bool = false) { self.reserves = reserves }

  static func isReserved(_ id: Int64) -> Bool { id >> 48 == reservedPattern }

  /// More than one in a piece of time take those that follow.
  mutating func next(now: Date) -> LeaseID {
    let piece = Int64(max(0, now.timeIntervalSince1970 - Self.beginning) * 1_000_000 / 64)
    last = max(last + 1, piece) & (1 << 45 - 1)
    let id = last << 18 | loop
    return LeaseID(reserves ? Self.reservedPattern << 48 | id & (1 << 48 - 1) : id)
  }
}
