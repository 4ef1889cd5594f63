import Glibc
import NIOCore

/// The handler next to the socket. It sends at once what the kernel has room for, which is nearly everything.
///
/// NIO would queue the buffer, mark it, and take it out again for each write. It still gets what doesn't fit, and any
/// write that fails, so back-pressure and errors stay its job.
///
/// Add the handler first in the pipeline, before anything is written. It doesn't wait for a flush, so it suits TLS and
/// HTTP/2, whose handlers join their writes themselves.
public final class DirectWriter: ChannelOutboundHandler {
  public typealias OutboundIn = ByteBuffer
  public typealias OutboundOut = ByteBuffer

  private var socket: (any NIOTransportAccessibleChannelCore<NIOBSDSocket.Handle>)?
  /// The number of writes that have not finished. Direct writes must not overtake them.
  private var queued: Int = 0

  public init() {}

  /// Whether the kernel has taken all writes so far.
  public var isIdle: Bool { queued == 0 }

  public func handlerAdded(context: ChannelHandlerContext) {
    socket = context.channel as? any NIOTransportAccessibleChannelCore<NIOBSDSocket.Handle>
  }

  public func handlerRemoved(context: ChannelHandlerContext) { socket = nil }

  /// Calls `body` with the socket, to which it may write. Returns nil if the socket is closed or NIO has bytes to send.
  public func withIdleSocket<Result>(_ body: (CInt) -> Result) -> Result? {
    isIdle ? try? socket?.withUnsafeTransport(body) : nil
  }

  public func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
    var buffer: ByteBuffer = Self.unwrapOutboundIn(data)
    let sent: Int? = buffer.withUnsafeReadableBytes { bytes in
      withIdleSocket { send($0, bytes.baseAddress, bytes.count, CInt(MSG_NOSIGNAL)) }
    }
    queued += 1
    if sent == buffer.readableBytes {
      // What the promise's callbacks write goes to NIO's queue. A producer that writes from them would otherwise
      // recurse for as long as the kernel has room.
      promise?.succeed()
      queued -= 1
      return
    }
    buffer.moveReaderIndex(forwardBy: max(sent ?? 0, 0))
    let promise: EventLoopPromise<Void> = promise ?? context.eventLoop.makePromise()
    promise.futureResult.assumeIsolated().whenComplete { _ in self.queued -= 1 }
    context.write(Self.wrapOutboundOut(buffer), promise: promise)
  }

  public func flush(context: ChannelHandlerContext) {
    if queued > 0 { context.flush() }
  }
}
