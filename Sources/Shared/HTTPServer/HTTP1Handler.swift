import EventLoops
import Logging
import NIOCore
import NIOHTTP1
import NIOWebSocket

/// HTTP/1.1 on one connection: collects a request, runs the listener's handler, sends the response.
///
/// NIOHTTP1's pipelining handler below holds back the next request until this one's response has
/// ended, so there is at most one request in flight. All state belongs to the event loop; the
/// request's task reaches it through `ConnectionOutput`.
final class HTTP1Handler: ChannelInboundHandler, RemovableChannelHandler {
  typealias InboundIn = HTTPServerRequestPart
  typealias OutboundOut = HTTPServerResponsePart

  private enum State {
    /// Between requests.
    case idle
    case collecting(HTTPRequestHead, body: [UInt8])
    /// Answered for the last time. What still comes of the request is dropped; the connection closes when the answer
    /// has left and the request has ended.
    case leaving(isSent: Bool, hasEnded: Bool)
    case responding(Task<Void, Never>)
    case closed
    /// The connection is no longer ours.
    case upgraded(Task<Void, Never>?)
  }

  private let core: ListenerCore
  /// Takes the handlers that speak HTTP out of the pipeline, but for this one.
  private let removeHTTP: (ChannelHandlerContext) -> Void
  private let facts: ConnectionFacts
  private var state = State.idle
  /// Closes the connection where the client is too slow in the current state.
  private let timeout: DeadlineTimer
  private let executor: EventLoopExecutor
  /// The body that still comes while its request is answered.
  private var incoming: RequestBody?
  /// Whether the client has said that nothing more comes; it still listens.
  private var isInputClosed = false
  /// Whether a response is on its way whose end may be far.
  private var isStreaming = false
  /// Whether the socket has yet to take the last piece of that response.
  private var isPieceWaiting = false
  /// The field `Date` of the last response, and the second that it names.
  private var date = (second: 0, text: "")

  init(
    core: ListenerCore, facts: ConnectionFacts, loop: any EventLoop,
    removeHTTP: @escaping (ChannelHandlerContext) -> Void
  ) {
    self.core = core
    self.facts = facts
    self.removeHTTP = removeHTTP
    timeout = DeadlineTimer(on: loop)
    executor = EventLoopExecutor(loop)
  }

  func handlerAdded(context: ChannelHandlerContext) {
    restartTimeout(core.limits.idle, context.channel)
  }

  func handlerRemoved(context: ChannelHandlerContext) { timeout.stop() }

  func channelInactive(context: ChannelHandlerContext) {
    timeout.stop()
    if case .responding(let task) = state { task.cancel() }
    abandonBody()
    state = .closed
    context.fireChannelInactive()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    core.logger.debug("connection failed", metadata: ["error": "\(error)"])
    context.close(promise: nil)
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if event is DrainEvent, case .idle = state { context.close(promise: nil) }
    if case ChannelEvent.inputClosed? = event as? ChannelEvent {
      // No further request comes; the answer to the last one leaves first. Who ends a stream so has left, as a rule: only
      // the next piece would tell, and that may never come.
      isInputClosed = true
      switch state {
      case .responding where incoming == nil && !isStreaming: break
      case .leaving(_, hasEnded: true): break
      default: context.close(promise: nil)
      }
    }
    context.fireUserInboundEventTriggered(event)
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    switch (unwrapInboundIn(data), state) {
    case (.head(let head), .idle):
      restartTimeout(core.limits.requestRead, context.channel)
      let isStreamed = isStreamed(head)
      if !isStreamed, let length = head.headers.first(name: "content-length").flatMap({ Int($0) }),
        length > core.limits.requestBodyBytes
      {
        refuse(context, head, 413, "the request's body is too large")
      } else {
        if head.headers.first(name: "expect")?.lowercased() == "100-continue" {
          context.writeAndFlush(
            wrapOutboundOut(.head(HTTPResponseHead(version: head.version, status: .continue))),
            promise: nil)
        }
        if isStreamed { respondAtOnce(context, head) } else { state = .collecting(head, body: []) }
      }
    case (.body(let buffer), .responding) where incoming != nil:
      incoming?.add(Array(buffer.readableBytesView))
    case (.end, .responding) where incoming != nil:
      incoming?.finish(.success(()))
      incoming = nil
      context.channel.setOption(.autoRead, value: true).whenComplete { _ in }
    case (.body(let buffer), .collecting(let head, var body)):
      if body.count + buffer.readableBytes > core.limits.requestBodyBytes {
        refuse(context, head, 413, "the request's body is too large")
      } else {
        state = .idle  // Gives up the other reference, so that appending doesn't copy.
        buffer.withUnsafeReadableBytes { body.append(contentsOf: $0) }
        state = .collecting(head, body: body)
      }
    case (.end, .collecting(let head, let body)):
      timeout.clear()
      respond(context, head, body)
    case (.end, .leaving(let isSent, _)):
      if isSent { context.close(promise: nil) } else { state = .leaving(isSent: false, hasEnded: true) }
    case (_, .leaving), (_, .closed), (_, .upgraded):
      break
    case (_, .idle), (_, .collecting), (_, .responding):
      // The decoder and the pipelining handler below exclude these orders.
      context.close(promise: nil)
    }
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    // A read can come to nothing here: half a TLS record, half a chunk.
    if incoming?.isAwaited ?? false { context.read() }
    context.fireChannelReadComplete()
  }

  private func isStreamed(_ head: HTTPRequestHead) -> Bool {
    let length = head.headers.first(name: "content-length").flatMap { Int($0) } ?? 0
    let hasBody = length > 0 || head.headers.contains(name: "transfer-encoding")
    return hasBody && !head.headers.contains(name: "upgrade")
      && core.policy.streamsBody(head.method.rawValue, head.uri)
  }

  private func abandonBody() {
    incoming?.abandon()
    incoming = nil
  }

  private func restartTimeout(_ duration: Duration, _ channel: any Channel) {
    timeout.set(in: TimeAmount(duration)) { channel.close(promise: nil) }
  }

  private func refuse(
    _ context: ChannelHandlerContext, _ head: HTTPRequestHead, _ status: Int, _ text: String,
    hasEnded: Bool = false
  ) {
    abandonBody()
    state = .leaving(isSent: false, hasEnded: hasEnded)
    var response = core.policy.refusal(status, text)
    response.fields["Connection"] = "close"
    writeWhole(context, response, isHead: false, keepAlive: false, version: head.version)
  }

  /// Runs the handler though the body has yet to come.
  private func respondAtOnce(_ context: ChannelHandlerContext, _ head: HTTPRequestHead) {
    timeout.clear()
    let channel = context.channel
    channel.setOption(.autoRead, value: false).whenComplete { _ in }
    let body = RequestBody { taken in
      if taken == 0 { channel.read() }
    }
    incoming = body
    respond(context, head, [], stream: body)
  }

  private func respond(
    _ context: ChannelHandlerContext, _ head: HTTPRequestHead, _ body: [UInt8], stream: RequestBody? = nil
  ) {
    guard let target = RequestTarget(head.uri) else {
      refuse(context, head, 400, "the request's target is malformed", hasEnded: stream == nil)
      return
    }
    var request = HTTPRequest(
      method: head.method.rawValue, target: target,
      fields: HTTPFields(head.headers.map { HTTPFields.Field(name: $0.name, value: $0.value) }),
      body: body, connection: facts)
    request.stream = stream
    let asked = request
    let output = ConnectionOutput(
      handler: NIOLoopBound(self, eventLoop: context.eventLoop),
      context: NIOLoopBound(context, eventLoop: context.eventLoop),
      loop: context.eventLoop, channel: context.channel, limits: core.limits)
    let run = core.handler
    let isHead = head.method == .HEAD
    let version = head.version
    // NIO's parser stops behind a request that asks for another protocol, taken or not.
    let mayKeepAlive = head.isKeepAlive && !head.headers.contains(name: "upgrade")
    let task = Task(executorPreference: core.policy.runsOnLoop(asked) ? executor : nil) {
      let response = await run(asked)
      await output.send(response, isHead: isHead, mayKeepAlive: mayKeepAlive, version: version)
    }
    state = .responding(task)
    if let limit = core.policy.timeLimit(asked) { timeout.set(in: TimeAmount(limit)) { task.cancel() } }
  }

  // MARK: Called by `ConnectionOutput`, on the event loop

  /// Writes a whole response and gets ready for the next request.
  fileprivate func finishWhole(
    _ context: ChannelHandlerContext, _ response: HTTPResponse, isHead: Bool, mayKeepAlive: Bool,
    version: HTTPVersion
  ) {
    guard case .responding = state else { return }
    let hasEnded = incoming == nil
    let keepAlive = mayKeepAlive && !core.isDraining && hasEnded && !isInputClosed
    abandonBody()
    state = keepAlive ? .idle : .leaving(isSent: false, hasEnded: hasEnded)
    restartTimeout(keepAlive ? core.limits.idle : core.limits.writeStall, context.channel)
    writeWhole(context, response, isHead: isHead, keepAlive: keepAlive, version: version)
  }

  /// Writes the head of a streamed response.
  fileprivate func beginStream(
    _ context: ChannelHandlerContext, _ response: HTTPResponse, version: HTTPVersion
  ) -> Bool {
    guard case .responding = state else { return false }
    timeout.clear()
    isStreaming = true
    var head = makeHead(response, version: version)
    if version != .http1_1 { head.headers.replaceOrAdd(name: "Connection", value: "close") }
    context.writeAndFlush(wrapOutboundOut(.head(head)), promise: nil)
    return true
  }

  fileprivate func writePiece(
    _ context: ChannelHandlerContext, _ bytes: [UInt8], promise: EventLoopPromise<Void>
  ) {
    guard case .responding = state else {
      promise.fail(HTTPServerError(.connectionClosed, "the client closed the connection"))
      return
    }
    let channel = context.channel
    let me = NIOLoopBound(self, eventLoop: context.eventLoop)
    isPieceWaiting = true
    promise.futureResult.whenComplete { _ in
      me.value.isPieceWaiting = false
      me.value.timeout.clear()
    }
    let buffer = channel.allocator.buffer(bytes: bytes)
    context.writeAndFlush(wrapOutboundOut(.body(.byteBuffer(buffer))), promise: promise)
    if isPieceWaiting { restartTimeout(core.limits.writeStall, channel) }
  }

  fileprivate func endStream(
    _ context: ChannelHandlerContext, mayKeepAlive: Bool, version: HTTPVersion
  ) {
    guard case .responding = state else { return }
    isStreaming = false
    let hasEnded = incoming == nil
    let keepAlive = mayKeepAlive && version == .http1_1 && !core.isDraining && hasEnded && !isInputClosed
    abandonBody()
    state = keepAlive ? .idle : .leaving(isSent: false, hasEnded: hasEnded)
    restartTimeout(keepAlive ? core.limits.idle : core.limits.writeStall, context.channel)
    writeEnd(context, keepAlive: keepAlive)
  }

  /// Answers with 101 and hands the connection over; nil if it is gone.
  fileprivate func upgrade(
    _ context: ChannelHandlerContext, _ response: HTTPResponse, to framing: HTTPResponse.Framing,
    version: HTTPVersion
  ) throws -> ByteStream? {
    guard case .responding = state, version == .http1_1, context.channel.isActive else {
      context.close(promise: nil)
      return nil
    }
    timeout.clear()
    state = .upgraded(nil)
    // Whoever takes the connection over knows one end of it.
    context.channel.setOption(.allowRemoteHalfClosure, value: false).whenComplete { _ in }
    context.write(wrapOutboundOut(.head(makeHead(response, version: version))), promise: nil)
    context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    let pipeline = context.pipeline.syncOperations
    if framing != .bytes {
      // The decoder comes last: it forwards what it has to what stands behind it.
      try pipeline.addHandler(WebSocketFrameEncoder())
      try pipeline.addHandler(
        ByteToMessageHandler(WebSocketFrameDecoder(maxFrameSize: core.limits.messageBytes)))
      try pipeline.addHandler(WebSocketProtocolErrorHandler())
      try pipeline.addHandler(
        NIOWebSocketFrameAggregator(
          minNonFinalFragmentSize: 0, maxAccumulatedFrameCount: 1_024,
          maxAccumulatedFrameSize: core.limits.messageBytes))
      try pipeline.addHandler(WebSocketMessages(sends: framing == .textWebSocket ? .text : .binary))
    }
    let stream = try ByteStream.attach(to: context.channel)
    removeHTTP(context)
    pipeline.removeHandler(self, promise: nil)
    return stream
  }

  private func makeHead(_ response: HTTPResponse, version: HTTPVersion) -> HTTPResponseHead {
    let second = HTTPDate.second
    if second != date.second { date = (second, HTTPDate.format(secondsSince1970: second)) }
    var headers = HTTPHeaders()
    headers.reserveCapacity(response.fields.fields.count + 3)
    for field in response.fields.fields { headers.add(name: field.name, value: field.value) }
    headers.add(name: "Date", value: date.text)
    return HTTPResponseHead(
      version: version, status: HTTPResponseStatus(statusCode: response.status), headers: headers)
  }

  private func writeWhole(
    _ context: ChannelHandlerContext, _ response: HTTPResponse, isHead: Bool, keepAlive: Bool,
    version: HTTPVersion
  ) {
    guard case .bytes(let bytes) = response.body else { return }
    var head = makeHead(response, version: version)
    if response.status != 204, response.status != 304 {
      head.headers.replaceOrAdd(name: "Content-Length", value: String(bytes.count))
    }
    if !keepAlive { head.headers.replaceOrAdd(name: "Connection", value: "close") }
    context.write(wrapOutboundOut(.head(head)), promise: nil)
    if !isHead, !bytes.isEmpty, response.status != 204, response.status != 304 {
      let buffer = context.channel.allocator.buffer(bytes: bytes)
      context.write(wrapOutboundOut(.body(.byteBuffer(buffer))), promise: nil)
    }
    writeEnd(context, keepAlive: keepAlive)
  }

  private func writeEnd(_ context: ChannelHandlerContext, keepAlive: Bool) {
    guard !keepAlive else {
      context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
      return
    }
    let me = NIOLoopBound(self, eventLoop: context.eventLoop)
    let channel = context.channel
    let sent = context.eventLoop.makePromise(of: Void.self)
    sent.futureResult.whenComplete { result in me.value.answerLeft(channel, result) }
    context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: sent)
  }

  /// Closes the connection after its last answer.
  ///
  /// A client that still sends its request has `limits.linger` to end it.
  private func answerLeft(_ channel: any Channel, _ result: Result<Void, any Error>) {
    guard case .success = result, case .leaving(_, hasEnded: false) = state else {
      channel.close(promise: nil)
      return
    }
    state = .leaving(isSent: true, hasEnded: false)
    channel.setOption(.autoRead, value: true).whenComplete { _ in }
    restartTimeout(core.limits.linger, channel)
  }
}

/// The way from a request's task to its connection.
private struct ConnectionOutput: Sendable {
  let handler: NIOLoopBound<HTTP1Handler>
  let context: NIOLoopBound<ChannelHandlerContext>
  let loop: any EventLoop
  let channel: any Channel
  let limits: HTTPLimits

  func send(
    _ response: HTTPResponse, isHead: Bool, mayKeepAlive: Bool, version: HTTPVersion
  ) async {
    switch response.body {
    case .upgrade(let framing, let serve):
      do {
        let stream = try await loop.submit {
          try handler.value.upgrade(context.value, response, to: framing, version: version)
        }.get()
        guard let stream else { return }
        await serve(stream)
        stream.close()
      } catch {
        channel.close(promise: nil)
      }
    case .stream(let produce) where !isHead:
      do {
        let begun = try await loop.submit {
          handler.value.beginStream(context.value, response, version: version)
        }.get()
        guard begun else { return }
        try await produce(ResponseWriter { bytes in try await write(bytes) })
        loop.execute {
          handler.value.endStream(context.value, mayKeepAlive: mayKeepAlive, version: version)
        }
      } catch {
        // Cutting the connection is the only way to say "incomplete" once the head is out.
        channel.close(promise: nil)
      }
    case .bytes, .stream:
      var whole = response
      if case .stream = response.body { whole.body = .bytes([]) }
      let answer = whole
      loop.enter {
        handler.value.finishWhole(
          context.value, answer, isHead: isHead, mayKeepAlive: mayKeepAlive, version: version)
      }
    }
  }

  private func write(_ bytes: [UInt8]) async throws {
    let promise = loop.makePromise(of: Void.self)
    loop.enter { handler.value.writePiece(context.value, bytes, promise: promise) }
    try await promise.futureResult.get()
  }
}
