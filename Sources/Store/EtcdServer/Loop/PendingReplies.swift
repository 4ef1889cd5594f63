/// The part of an event loop that waits for a reply of the replica. A token's lowest bits name it.
enum ReplyRecipient: UInt64 {
  /// Zero, because replies that nobody asked for have token zero, and all of them concern watches.
  case watches = 0
  case proposals, reads, keepAlives, replicaRequests

  fileprivate static let bits: UInt64 = 3

  init?(token: UInt64) { self.init(rawValue: token & (1 << Self.bits - 1)) }
}

/// Requests that wait for the replica's replies, by token. Adding and taking are O(1), and slots are reused.
///
/// A token is `generation << 32 | slot << 3 | recipient`. The generation changes when a slot is freed, so a late reply
/// to an expired request finds nothing.
struct PendingReplies<Request> {
  private struct Slot {
    var request: Request?
    var generation: UInt32 = 0
  }

  private let recipient: ReplyRecipient
  private var slots: [Slot] = []
  private var freeSlots: [Int] = []

  init(for recipient: ReplyRecipient) { self.recipient = recipient }

  /// Keeps a request and returns the token for its reply.
  @inline(__always)
  mutating func add(_ request: consuming Request) -> UInt64 {
    let slot: Int
    if let free = freeSlots.popLast() {
      slot = free
    } else {
      slot = slots.count
      slots.append(Slot())
    }
    slots[slot].request = .some(request)
    return UInt64(slots[slot].generation) << 32 | UInt64(slot) << ReplyRecipient.bits | recipient.rawValue
  }

  /// Removes the request of a token; nil if it was removed before.
  @inline(__always)
  mutating func take(_ token: UInt64) -> Request? {
    let slot = Int((token & 0xFFFF_FFFF) >> ReplyRecipient.bits)
    guard slot < slots.count, slots[slot].generation == UInt32(token >> 32) else { return nil }
    return take(slot: slot)
  }

  /// Removes the requests that have expired. O(slots).
  mutating func takeAll(where isExpired: (Request) -> Bool) -> [Request] {
    var expired: [Request] = []
    for slot in slots.indices where slots[slot].request.map(isExpired) == true {
      if let request = take(slot: slot) { expired.append(request) }
    }
    return expired
  }

  @inline(__always)
  private mutating func take(slot: Int) -> Request? {
    guard let request = slots[slot].request.take() else { return nil }
    slots[slot].generation &+= 1
    freeSlots.append(slot)
    return request
  }
}
