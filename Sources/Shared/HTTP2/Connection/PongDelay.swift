import Primitives

/// Decides when a saturated server acknowledges the PINGs with which Go's gRPC client estimates the bandwidth.
///
/// That client has one such PING under way at a time: it sends the next when it has the acknowledgement and receives
/// more data. Acknowledged at once, nearly every small response costs both sides another read, write and wake-up. The
/// estimate only serves to widen flow-control windows that are nearly full. So the acknowledgement waits while little
/// data flows, and the client sends no further PING meanwhile.
///
/// Go's client sets no timeout for these PINGs. All other PINGs are acknowledged at once, because they may have a short
/// one: gRPC's C core applies its PING timeout to bandwidth estimates too.
struct PongDelay {
  /// A quarter of the initial flow-control window. Go's client widens a window once two thirds of it are in flight.
  static let bulkBytes: Int = 16 << 10

  /// The opaque data of the PING that waits for its acknowledgement.
  private(set) var held: UInt64?
  /// From when the acknowledgement leaves with the next write.
  private(set) var due: Instant = .origin
  /// The bytes written since the PING came.
  private var writtenBytes: Int = 0

  mutating func hold(_ opaque: UInt64, until due: Instant) { (held, self.due, writtenBytes) = (opaque, due, 0) }

  /// Counts a write, and returns whether the acknowledgement should join it.
  mutating func joinsWrite(of bytes: Int, at now: Instant) -> Bool {
    writtenBytes += bytes
    return writtenBytes >= Self.bulkBytes || now >= due
  }

  mutating func release() -> UInt64? { held.take() }
}

extension HTTP2Connection {
  /// Acknowledges a PING, now or later.
  func acknowledgePing(_ opaque: UInt64) {
    let wasHeld: Bool = pong.held != nil
    releasePong()
    guard let delay = limits.pongDelay, opaque == Self.goBandwidthPing, !wasHeld, queuedBytes == 0, isSaturated()
    else { return writePong(opaque) }
    pong.hold(opaque, until: now.advanced(by: delay))
  }

  /// Writes the acknowledgement that waits, if there is one.
  func releasePong() {
    if let opaque = pong.release(), phase == .open { writePong(opaque) }
  }

  private func writePong(_ opaque: UInt64) {
    withUnsafeBytes(of: opaque.bigEndian) {
      writeFrame(FrameType.ping, flags: FrameFlags.acknowledgement, stream: 0, $0)
    }
  }
}
