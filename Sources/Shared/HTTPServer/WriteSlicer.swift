import NIOCore

/// Hands large writes to TLS in slices.
///
/// NIOSSL encrypts everything that is flushed together into one buffer, and keeps that buffer for as long as the
/// connection lives. The connection of each of 5,000 nodes would keep a buffer the size of its largest list response.
final class WriteSlicer: ChannelOutboundHandler {
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  enum Limits {
    static let sliceBytes = 8 << 10
    /// Few connections carry this much in a second. They get larger slices, which take fewer system calls.
    static let bulkBytes = 1 << 20
    static let bulkSliceBytes = 128 << 10
  }

  /// The start of the current one-second window, and the bytes of large writes within it.
  private var burst = (start: NIODeadline.distantPast, bytes: 0)
  private var isSlicing = false
  /// Writes that arrive during slicing. A flush may notify the handlers above that the channel is writable again, and
  /// their writes must not land between the slices.
  private var reentered: [(data: NIOAny, promise: EventLoopPromise<Void>?)] = []

  func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
    if isSlicing { return reentered.append((data, promise)) }
    var buffer = unwrapOutboundIn(data)
    guard buffer.readableBytes > Limits.sliceBytes else { return context.write(data, promise: promise) }
    let now = context.eventLoop.now
    if now > burst.start + .seconds(1) { burst = (now, 0) }
    burst.bytes += buffer.readableBytes
    let size = burst.bytes > Limits.bulkBytes ? Limits.bulkSliceBytes : Limits.sliceBytes
    isSlicing = true
    while buffer.readableBytes > size, let slice = buffer.readSlice(length: size) {
      context.writeAndFlush(wrapOutboundOut(slice), promise: nil)
    }
    context.write(wrapOutboundOut(buffer), promise: promise)
    while !reentered.isEmpty {
      let (data, promise) = reentered.removeFirst()
      context.writeAndFlush(data, promise: promise)
    }
    isSlicing = false
  }
}
