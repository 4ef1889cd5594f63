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
  /// Writes that NIO has not finished. Nothing may pass them.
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

  /// Sends `head` and `body` with one system call, past the pipeline. Only for a connection without TLS.
  ///
  /// - Returns: how many bytes the kernel has taken.
  func send(_ head: Bytes, _ body: Bytes) -> Int {
    guard queued == 0, let socket else { return 0 }
    var vectors = (head.vector, body.vector)
    return withUnsafeMutableBytes(of: &vectors) { vectors in
      var message = msghdr()
      (message.msg_iov, message.msg_iovlen) = (vectors.baseAddress?.assumingMemoryBound(to: iovec.self), 2)
      return max(0, (try? socket.withUnsafeTransport { sendmsg($0, &message, CInt(MSG_NOSIGNAL)) }) ?? 0)
    }
  }

  func flush(context: ChannelHandlerContext) {
    if queued > 0 { context.flush() }
  }
}

extension Bytes {
  fileprivate var vector: iovec { iovec(iov_base: UnsafeMutableRawPointer(mutating: baseAddress), iov_len: count) }
}
