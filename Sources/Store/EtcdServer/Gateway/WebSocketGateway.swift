import NIOCore
import NIOHTTP1
import NIOWebSocket

// The JSON gateway's streams by WebSocket, which is how Vitastor and scripts in browsers watch: each message is a
// request, each answer a message.
//
// Sources: RFC 6455; etcd's own gateway, asked by hand.

extension Endpoints {
  /// Makes WebSockets of connections whose first request asks for one to a stream of the gateway; other requests are
  /// answered as if they hadn't asked. On the connection's event loop.
  func makeWebSocketUpgrader(on eventLoop: any EventLoop) -> NIOWebSocketServerUpgrader {
    let bound = NIOLoopBound(self, eventLoop: eventLoop)
    let gate = server.gate
    return NIOWebSocketServerUpgrader(
      maxFrameSize: min(largestBody, Int(UInt32.max)),
      shouldUpgrade: { channel, request in
        let isTaken = Self.stream(for: request) != nil && request.headers.first(name: "sec-websocket-key") != ""
        guard isTaken, bound.value.webRefusal(of: request) == nil else {
          return channel.eventLoop.makeSucceededFuture(nil)
        }
        // A browser ends the connection where the subprotocol that it offered isn't taken.
        let answer: HTTPHeaders =
          WebSocketStream.token(in: request.headers) == nil ? [:] : ["sec-websocket-protocol": "Bearer"]
        let opening = gate.opening?.hop(to: channel.eventLoop) ?? channel.eventLoop.makeSucceededVoidFuture()
        return opening.map { answer }
      },
      upgradePipelineHandler: { channel, request in
        channel.eventLoop.makeCompletedFuture {
          guard let route = Self.stream(for: request) else { throw NIOWebSocketUpgradeError.unsupportedWebSocketTarget }
          try channel.pipeline.syncOperations.addHandler(WebSocketStream(request, route, bound.value))
        }
      })
  }

  /// The stream that a request is for.
  private static func stream(for request: HTTPRequestHead) -> GatewayRoute? {
    guard request.method == .GET, let route = GatewayRoute.find(request.uri.prefix { $0 != "?" }) else { return nil }
    return route.method.isStreaming ? route : nil
  }
}

/// A stream of the gateway on a connection that has become a WebSocket.
final class WebSocketStream: ChannelInboundHandler, EndpointExchange {
  typealias InboundIn = WebSocketFrame
  typealias OutboundOut = WebSocketFrame

  let request: HTTPRequestHead
  private(set) var queuedBytes = 0
  var caughtUp: (() -> Void)?
  private let socket: ClientSocket?
  private var inbox: WebSocketInbox
  private var context: ChannelHandlerContext?
  /// Let go of when the connection ends, since it holds this object.
  private var call: GatewayCall?
  private var hasStarted = false
  private var isClosing = false
  /// What was sent last.
  private var lastWrite: EventLoopFuture<Void>?

  init(_ request: HTTPRequestHead, _ route: GatewayRoute, _ endpoints: Endpoints) {
    self.request = request
    socket = endpoints.socket
    inbox = WebSocketInbox(largestMessage: endpoints.largestBody)
    call = GatewayCall(route, self, endpoints, isOpenEnded: true)
  }

  /// The token that stands behind `Bearer` among the subprotocols on offer. Scripts in browsers can set no other header
  /// of a WebSocket; etcd's gateway takes it from there, too.
  static func token(in headers: HTTPHeaders) -> String? {
    let offered = headers[canonicalForm: "sec-websocket-protocol"]
    return offered.count > 1 && offered[0] == "Bearer" ? String(offered[1]) : nil
  }

  func handlerAdded(context: ChannelHandlerContext) { self.context = context }

  func handlerRemoved(context: ChannelHandlerContext) { ended() }

  func channelInactive(context: ChannelHandlerContext) {
    ended()
    context.fireChannelInactive()
  }

  private func ended() {
    isClosing = true
    context = nil
    let call = call
    self.call = nil
    call?.cancel()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

  // MARK: From the client

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    if isClosing { return }
    let frame = unwrapInboundIn(data)
    if frame.fin { socket?.finishRequest() }
    switch inbox.take(frame) {
    case .message(let message)?:
      if hasStarted {
        call?.take(message)
      } else {
        hasStarted = true
        call?.start(message)
      }
    case .ping(let payload)?: send(.pong, payload)
    case .close(let status)?: close(status)
    case nil: break
    }
  }

  // MARK: To the client

  @discardableResult
  private func send(_ opcode: WebSocketOpcode, _ payload: [UInt8]) -> EventLoopFuture<Void>? {
    guard let context else { return nil }
    let frame = WebSocketFrame(fin: true, opcode: opcode, data: context.channel.allocator.buffer(bytes: payload))
    lastWrite = context.writeAndFlush(wrapOutboundOut(frame))
    return lastWrite
  }

  private func close(_ status: UInt16) {
    send(.connectionClose, [UInt8(status >> 8), UInt8(status & 0xFF)])
    end()
  }

  /// Only errors come whole.
  func respond(_ status: HTTPResponseStatus, _ headers: HTTPHeaders, _ body: [UInt8]) {
    send(.text, body)
    end()
  }

  func begin(_ headers: HTTPHeaders) {}

  func write(_ bytes: [UInt8]) {
    guard let eventLoop = context?.eventLoop else { return }
    let count = bytes.count
    queuedBytes += count
    let bound = NIOLoopBound(self, eventLoop: eventLoop)
    // The line's end is that of the message.
    send(.text, Array(bytes.dropLast()))?.whenComplete { _ in bound.value.written(count) }
  }

  private func written(_ count: Int) {
    queuedBytes -= count
    if queuedBytes == 0 { caughtUp?() }
  }

  func end() {
    isClosing = true
    guard let channel = context?.channel else { return }
    // Any sooner, the client would lose what the socket had not taken yet.
    guard let lastWrite else { return channel.close(promise: nil) }
    lastWrite.whenComplete { _ in channel.close(promise: nil) }
  }
}
