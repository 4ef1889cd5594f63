import NIOCore
import NIOWebSocket

/// Turns WebSocket frames (RFC 6455) into whole messages for a ``ByteStream``, and back.
///
/// Stands above NIO's frame decoder, encoder and aggregator. Text and binary messages that come are not
/// told apart; ping is answered here, close ends the stream.
final class WebSocketMessages: ChannelDuplexHandler {
  typealias InboundIn = WebSocketFrame
  typealias InboundOut = ByteBuffer
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = WebSocketFrame

  private let kind: WebSocketOpcode
  private var hasSentClose = false

  /// - Parameter kind: what messages are sent as, `text` or `binary`.
  init(sends kind: WebSocketOpcode) { self.kind = kind }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    let frame = unwrapInboundIn(data)
    switch frame.opcode {
    case .binary, .text, .continuation:
      context.fireChannelRead(wrapInboundOut(frame.unmaskedData))
    case .ping where !hasSentClose:
      context.writeAndFlush(
        wrapOutboundOut(WebSocketFrame(fin: true, opcode: .pong, data: frame.unmaskedData)),
        promise: nil)
    case .connectionClose:
      // The answer repeats the code.
      sendClose(context, frame.unmaskedData)
      context.close(promise: nil)
    default: break
    }
  }

  func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
    let frame = WebSocketFrame(fin: true, opcode: kind, data: unwrapOutboundIn(data))
    context.write(wrapOutboundOut(frame), promise: promise)
  }

  func close(
    context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?
  ) {
    // 1000, a normal end: a client takes a connection that just goes for a failure.
    var code = context.channel.allocator.buffer(capacity: 2)
    code.writeInteger(UInt16(1_000))
    let sent: EventLoopFuture<Void> = sendClose(context, code)
    guard mode == .output else { return context.close(mode: .all, promise: promise) }
    // Closing a socket's output would drop a frame that still waits for room.
    sent.assumeIsolated().whenComplete { _ in context.close(mode: .output, promise: promise) }
  }

  @discardableResult
  private func sendClose(_ context: ChannelHandlerContext, _ data: ByteBuffer) -> EventLoopFuture<Void> {
    if hasSentClose || !context.channel.isActive { return context.eventLoop.makeSucceededVoidFuture() }
    hasSentClose = true
    return context.writeAndFlush(wrapOutboundOut(WebSocketFrame(fin: true, opcode: .connectionClose, data: data)))
  }
}
