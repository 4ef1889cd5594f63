import NIOCore

/// Joins the small writes between two flushes into one. It stands between an HTTP/1 encoder and TLS.
///
/// The encoder writes head, chunk size, body and line end apart. NIOSSL would make a record of each, and the peer would
/// decrypt and parse each by itself.
public final class WriteCoalescer: ChannelOutboundHandler, RemovableChannelHandler {
  public typealias OutboundIn = ByteBuffer
  public typealias OutboundOut = ByteBuffer

  /// A full TLS record: larger writes gain nothing by a copy.
  private static let recordBytes = 16 << 10

  private var buffers: [ByteBuffer] = []
  private var bytes = 0
  private var promise: EventLoopPromise<Void>?

  public init() {}

  public func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
    let buffer = unwrapOutboundIn(data)
    if bytes + buffer.readableBytes > Self.recordBytes { pass(context) }
    buffers.append(buffer)
    bytes += buffer.readableBytes
    self.promise.setOrCascade(to: promise)
  }

  public func flush(context: ChannelHandlerContext) {
    pass(context)
    context.flush()
  }

  public func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
    pass(context)
    context.close(mode: mode, promise: promise)
  }

  public func handlerRemoved(context: ChannelHandlerContext) { promise.take()?.fail(ChannelError.ioOnClosedChannel) }

  private func pass(_ context: ChannelHandlerContext) {
    guard var joined = buffers.first else { return }
    if joined.readableBytes < bytes {
      joined = context.channel.allocator.buffer(capacity: bytes)
      for buffer in buffers { joined.writeImmutableBuffer(buffer) }
    }
    buffers.removeAll(keepingCapacity: true)
    bytes = 0
    context.write(wrapOutboundOut(joined), promise: promise.take())
  }
}
