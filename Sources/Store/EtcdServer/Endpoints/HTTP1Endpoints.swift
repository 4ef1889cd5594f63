import NIOCore
import NIOHTTP1
import NIOWebSocket

/// The plain HTTP endpoints on an HTTP/1.1 connection: one request at a time.
final class HTTP1Endpoints: ChannelInboundHandler, RemovableChannelHandler {
  typealias InboundIn = HTTPServerRequestPart
  typealias OutboundOut = HTTPServerResponsePart

  private let endpoints: Endpoints
  private let timeout: TimeAmount
  /// The end of a connection that has brought no whole request for as long as `timeout`. Bytes that trickle in don't
  /// count.
  private var deadline: Scheduled<Void>?
  private var request: HTTPRequestHead?
  private var body: [UInt8] = []
  private var isTooLarge = false
  /// The newest response.
  private var exchange: HTTP1Exchange?
  /// The newest call of the JSON gateway.
  private var call: GatewayCall?

  init(_ endpoints: Endpoints, timeout: TimeAmount) {
    self.endpoints = endpoints
    self.timeout = timeout
  }

  func handlerAdded(context: ChannelHandlerContext) { awaitRequest(context) }

  func handlerRemoved(context: ChannelHandlerContext) {
    deadline?.cancel()
    // They hold the connection's context, and that this handler.
    exchange = nil
    call = nil
  }

  private func awaitRequest(_ context: ChannelHandlerContext) {
    deadline?.cancel()
    deadline = context.eventLoop.assumeIsolated().scheduleTask(in: timeout) { [self] in
      // A watch may last.
      if call?.isBusy == true { awaitRequest(context) } else { context.close(promise: nil) }
    }
  }

  /// Lets the connection end with the answer under way. False if there is none.
  func endWithAnswer() -> Bool {
    guard let exchange, !exchange.isSent else { return false }
    exchange.isLast = true
    return true
  }

  func channelInactive(context: ChannelHandlerContext) {
    call?.cancel()
    context.fireChannelInactive()
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    switch unwrapInboundIn(data) {
    case .head(let head):
      request = head
      isTooLarge = false
      // Who has much to send may wait to be told that it is wanted.
      if head.headers.first(name: "expect")?.lowercased() == "100-continue" {
        context.writeAndFlush(
          wrapOutboundOut(.head(HTTPResponseHead(version: head.version, status: .continue))), promise: nil)
      }
    case .body(let bytes):
      if body.count + bytes.readableBytes > endpoints.largestBody {
        isTooLarge = true
        body = []
      }
      if isTooLarge { endpoints.socket?.finishRequest() } else { body.append(contentsOf: bytes.readableBytesView) }
    case .end:
      let body = Swift.exchange(&self.body, with: [])
      endpoints.socket?.finishRequest()
      awaitRequest(context)
      guard let request else { return }
      self.request = nil
      let exchange = HTTP1Exchange(request, context)
      self.exchange = exchange
      if isTooLarge { return endpoints.refuseBody(exchange) }
      call = endpoints.answer(exchange, body)
      // Its first words may have found nobody there any more.
      if !context.channel.isActive { call?.cancel() }
      // A client may close its side behind its request and still read the answer. One that waits for a call has given
      // it up then, as in etcd: it may be a watch, or a wait for a lock.
      try? context.channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: call?.isBusy != true)
    }
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if case .inputClosed? = event as? ChannelEvent {
      if let exchange, !exchange.isSent, call?.isBusy != true {
        exchange.isLast = true
      } else {
        context.close(promise: nil)
      }
    }
    context.fireUserInboundEventTriggered(event)
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    // Who can't have a WebSocket gets an answer like anybody else.
    if !(error is NIOWebSocketUpgradeError) { context.close(promise: nil) }
  }
}

final class HTTP1Exchange: EndpointExchange {
  let request: HTTPRequestHead
  private let context: ChannelHandlerContext
  private(set) var queuedBytes = 0
  var caughtUp: (() -> Void)?
  /// The connection ends with this response: the client wants it so or has closed its side, or there is neither a
  /// length nor chunks, which HTTP/1.0 doesn't know; nginx, for one, asks by that.
  var isLast: Bool
  /// The socket has taken the whole response.
  private(set) var isSent = false

  init(_ request: HTTPRequestHead, _ context: ChannelHandlerContext) {
    self.request = request
    self.context = context
    isLast = !request.isKeepAlive
  }

  func respond(_ status: HTTPResponseStatus, _ headers: HTTPHeaders, _ body: [UInt8]) {
    guard context.channel.isActive else { return }
    var head = HTTPResponseHead(version: request.version, status: status, headers: headers)
    head.headers.add(name: "content-length", value: "\(body.count)")
    context.write(NIOAny(HTTPServerResponsePart.head(head)), promise: nil)
    if request.method != .HEAD {
      context.write(NIOAny(HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(bytes: body)))), promise: nil)
    }
    end()
  }

  func begin(_ headers: HTTPHeaders) {
    if request.version == .http1_0 { isLast = true }
    // Where there can be chunks, the encoder sees to them.
    let head = HTTPResponseHead(version: request.version, status: .ok, headers: headers)
    context.write(NIOAny(HTTPServerResponsePart.head(head)), promise: nil)
  }

  func write(_ bytes: [UInt8]) {
    let count = bytes.count
    queuedBytes += count
    let bound = NIOLoopBound(self, eventLoop: context.eventLoop)
    let part = HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(bytes: bytes)))
    context.writeAndFlush(NIOAny(part)).whenComplete { _ in bound.value.written(count) }
  }

  private func written(_ count: Int) {
    queuedBytes -= count
    if queuedBytes == 0 { caughtUp?() }
  }

  func end() {
    let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
    context.writeAndFlush(NIOAny(HTTPServerResponsePart.end(nil))).whenComplete { _ in
      let (exchange, context) = bound.value
      exchange.isSent = true
      // Any sooner, the client would lose what the socket had not taken yet.
      if exchange.isLast { context.close(promise: nil) }
    }
  }
}
