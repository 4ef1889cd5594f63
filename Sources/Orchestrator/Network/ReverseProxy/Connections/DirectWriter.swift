import Glibc
import NIOCore

/// The handler next to the socket. It sends at once what the kernel has room for, which is nearly everything.
///
/// NIO would queue the buffer, mark it, and take it out again, twice for each request. It still gets what doesn't fit,
/// and any write that fails, so back-pressure and errors stay its job.
final class DirectWriter: ChannelOutboundHandler {
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  private var socket: (any NIOTransportAccessibleChannelCore<NIOBSDSocket.Handle>)?
  /// The number of writes that NIO has not finished. Direct writes must not overtake them.
  private var queued = 0

  func handlerAdded(context: ChannelHandlerContext) {
    socket = context.channel as? any NIOTransportAccessibleChannelCore<NIOBSDSocket.Handle>
  }

  func handlerRemoved(context: ChannelHandlerContext) { socket = nil }

  func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
    var buffer = Self.unwrapOutboundIn(data)
    if queued == 0, let socket {
      let sent = buffer.withUnsafeReadableBytes { bytes in
        (try? socket.withUnsafeTransport { Glibc.send($0, bytes.baseAddress, bytes.count, CInt(MSG_NOSIGNAL)) }) ?? -1
      }
      if sent == buffer.readableBytes {
        promise?.succeed()
        return
      }
      buffer.moveReaderIndex(forwardBy: max(sent, 0))
    }
    queued += 1
    let promise = promise ?? context.eventLoop.makePromise()
    promise.futureResult.assumeIsolated().whenComplete { _ in self.queued -= 1 }
    context.write(Self.wrapOutboundOut(buffer), promise: promise)
  }

  /// Whether NIO has nothing left to send.
  var isIdle: Bool { queued == 0 && socket != nil }

  /// Sends `output` and then the pipe's content, bypassing the pipeline. Call it only while `isIdle`, and only without
  /// TLS. Bytes that the kernel doesn't accept are left in `output`.
  func send(_ output: inout ByteBuffer, then pipe: SplicePipe) {
    try? socket?.withUnsafeTransport { socket in
      if output.readableBytes > 0 {
        output.readWithUnsafeReadableBytes {
          max(0, Glibc.send(socket, $0.baseAddress, $0.count, CInt(MSG_NOSIGNAL | MSG_MORE)))
        }
      }
      guard output.readableBytes == 0 else { return }
      output.clear()
      pipe.send(to: socket)
    }
    pipe.empty(into: &output)
  }

  func flush(context: ChannelHandlerContext) {
    if queued > 0 { context.flush() }
  }
}
