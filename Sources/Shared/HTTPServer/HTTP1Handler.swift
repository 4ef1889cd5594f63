import EventLoops
import Logging
import NIOCore
import NIOHTTP1
import NIOWebSocket

/// HTTP/1.1 on one connection: collects a request, runs the listener's handler, sends the response.
///
/// There is at most one request in flight: what a client pipelines behind it waits in `backlog`. All state belongs to the
/// event loop; the request's task reaches it through `HTTP1Output`.
final class HTTP1Handler: ChannelDuplexHandler, RemovableChannelHandler {
  typealias InboundIn = HTTPServerRequestPart
  typealias OutboundIn = Never

  private enum Input {
    case part(HTTPServerRequestPart)
    /// The client sends nothing more, and still listens.
    case closed
    case malformed
  }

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
  /// Responses are written from here, past the decoder: it takes no bytes on their way out.
  private let decoder: ChannelHandlerContext
  private var peer: ConnectionPeer
  private var state = State.idle
  /// Closes the connection where the client is too slow in the current state.
  private let timeout: DeadlineTimer
  private let executor: EventLoopExecutor
  /// The body that still comes while its request is answered.
  private var incoming: RequestBody?
  /// Whether the client has said that nothing more comes; it still listens.
  private var isInputClosed = false
  /// What the request in flight has asked of its response.
  private var asked = (version: HTTPVersion.http1_1, isHead: false, mayKeepAlive: true)
  /// Of a response that is on its way, and whose end may be far.
  private var stream: HTTP1Framing?
  /// That response's producer, while the connection has no room.
  private var producer: CheckedContinuation<Void, any Error>?
  /// No more than one read brings: the socket isn't read while anything waits here.
  private var backlog: ArraySlice<Input> = []
  private var isReadHeld = false
  /// The bytes of a request that is being collected, and of responses since the socket filled up.
  private var buffered: (request: Int, responses: Int) = (0, 0) {
    didSet { if buffered != oldValue { core.buffers.set(buffered.request + buffered.responses, for: decoder.channel) } }
  }

  init(core: ListenerCore, peer: ConnectionPeer, decoder: ChannelHandlerContext) {
    self.core = core
    self.peer = peer
    self.decoder = decoder
    timeout = DeadlineTimer(on: decoder.eventLoop)
    executor = EventLoopExecutor(decoder.eventLoop)
  }

  func handlerAdded(context: ChannelHandlerContext) {
    restartTimeout(core.limits.idle, context.channel)
  }

  func handlerRemoved(context: ChannelHandlerContext) {
    timeout.stop()
    buffered = (0, 0)
  }

  func channelInactive(context: ChannelHandlerContext) {
    timeout.stop()
    if case .responding(let task) = state { task.cancel() }
    abandonBody()
    state = .closed
    producer.take()?.resume(throwing: HTTPServerError(.connectionClosed, "the client closed the connection"))
    context.fireChannelInactive()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    core.logger.debug("connection failed", metadata: ["error": "\(error)"])
    if error is HTTPParserError { receive(.malformed, context) } else { context.close(promise: nil) }
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if event is DrainEvent, case .idle = state { context.close(promise: nil) }
    if case ChannelEvent.inputClosed? = event as? ChannelEvent {
      if backlog.isEmpty { take(.closed, context) } else { backlog.append(.closed) }
    }
    context.fireUserInboundEventTriggered(event)
  }

  func channelWritabilityChanged(context: ChannelHandlerContext) {
    if context.channel.isWritable {
      buffered.responses = 0
      if let producer = producer.take() {
        timeout.clear()
        producer.resume()
      }
      if isReadHeld { read(context: context) }
    }
    context.fireChannelWritabilityChanged()
  }

  // MARK: Requests

  /// Whether a request has ended, and its response hasn't.
  private var isResponseDue: Bool {
    if case .responding = state { incoming == nil } else { false }
  }

  /// Reading goes on during a response as long as nothing comes: to stop and start it would take two system calls.
  func read(context: ChannelHandlerContext) {
    if case .idle = state {
      isReadHeld = !context.channel.isWritable
    } else {
      // Behind a request for another protocol, the decoder would collect bytes without end.
      isReadHeld = isResponseDue && (!backlog.isEmpty || !asked.mayKeepAlive)
    }
    if !isReadHeld { context.read() }
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) { receive(.part(unwrapInboundIn(data)), context) }

  private func receive(_ input: Input, _ context: ChannelHandlerContext) {
    if isResponseDue || !backlog.isEmpty { backlog.append(input) } else { take(input, context) }
  }

  private func take(_ input: Input, _ context: ChannelHandlerContext) {
    switch (input, state) {
    case (.part(let part), _): take(part, context)
    case (_, .leaving(_, hasEnded: true)): break
    // Who ends a stream so has left, as a rule: only the next piece would tell, and that may never come.
    case (.closed, _) where isResponseDue && stream == nil: isInputClosed = true
    case (.malformed, _) where stream == nil && !isLeaving:
      if case .responding(let task) = state { task.cancel() }
      asked = (.http1_1, isHead: false, mayKeepAlive: false)
      abandonBody()
      finish(context, HTTPResponse(status: 400), hasEnded: true)
    case (.closed, _), (.malformed, _): context.close(promise: nil)
    }
  }

  private var isLeaving: Bool {
    switch state {
    case .leaving, .closed, .upgraded: true
    case .idle, .collecting, .responding: false
    }
  }

  private func take(_ part: HTTPServerRequestPart, _ context: ChannelHandlerContext) {
    switch (part, state) {
    case (.head(let head), .idle):
      restartTimeout(core.limits.requestRead, context.channel)
      // NIO's parser stops behind a request that asks for another protocol, taken or not.
      asked = (head.version, head.method == .HEAD, head.isKeepAlive && !head.headers.contains(name: "upgrade"))
      let isStreamed = isStreamed(head)
      if !isStreamed, let length = head.headers.first(name: "content-length").flatMap({ Int($0) }),
        length > core.limits.requestBodyBytes
      {
        refuse(context, 413, "the request's body is too large")
      } else {
        if head.headers.first(name: "expect")?.lowercased() == "100-continue" {
          write(ByteBuffer(staticString: "HTTP/1.1 100 Continue\r\n\r\n"))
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
        refuse(context, 413, "the request's body is too large")
      } else {
        state = .idle  // Gives up the other reference, so that appending doesn't copy.
        buffer.withUnsafeReadableBytes { body.append(contentsOf: $0) }
        state = .collecting(head, body: body)
        if body.count > HTTPLimits.countedBodyBytes { buffered.request = body.count }
      }
    case (.end, .collecting(let head, let body)):
      timeout.clear()
      buffered.request = 0
      respond(context, head, body)
    case (.end, .leaving(let isSent, _)):
      if isSent { context.close(promise: nil) } else { state = .leaving(isSent: false, hasEnded: true) }
    case (_, .leaving), (_, .closed), (_, .upgraded):
      break
    case (_, .idle), (_, .collecting), (_, .responding):
      // The decoder and the backlog exclude these orders.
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

  private func refuse(_ context: ChannelHandlerContext, _ status: Int, _ text: String, hasEnded: Bool = false) {
    abandonBody()
    asked.mayKeepAlive = false
    finish(context, core.policy.refusal(status, text), hasEnded: hasEnded)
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
      refuse(context, 400, "the request's target is malformed", hasEnded: stream == nil)
      return
    }
    var request = HTTPRequest(
      method: head.method.rawValue, target: target,
      fields: HTTPFields(head.headers.map { HTTPFields.Field(name: $0.name, value: $0.value) }),
      body: body, connection: peer.currentFacts(in: core))
    request.stream = stream
    let output = HTTP1Output(self, context, executor: core.policy.runsOnLoop(request) ? executor : nil)
    let task = Task(executorPreference: output.executor) { [run = core.handler, request] in
      await output.send(run(request))
    }
    state = .responding(task)
    if let limit = core.policy.timeLimit(request) { timeout.set(in: TimeAmount(limit)) { task.cancel() } }
  }

  // MARK: Responses; `HTTP1Output` calls these on the event loop

  /// Writes a whole response, or the head of a streamed one and starts its producer.
  func begin(_ context: ChannelHandlerContext, _ response: HTTPResponse, _ output: HTTP1Output) {
    guard case .responding = state else { return }
    guard case .stream(let produce) = response.body else { return finish(context, response, hasEnded: incoming == nil) }
    if asked.isHead {
      return finish(context, HTTPResponse(status: response.status, fields: response.fields), hasEnded: incoming == nil)
    }
    let framing = HTTP1Framing(response, version: asked.version)
    if asked.version != .http1_1 { asked.mayKeepAlive = false }
    timeout.clear()
    stream = framing
    state = .responding(Task(executorPreference: output.executor) { await output.run(produce) })
    write(framing.head(of: response, version: asked.version, closes: asked.version != .http1_1))
  }

  /// - Parameter producer: resumed when the connection has room for more.
  func writePiece(
    _ context: ChannelHandlerContext, _ bytes: [UInt8], _ producer: CheckedContinuation<Void, any Error>
  ) {
    if let stream, case .responding = state { write(stream.piece(bytes)) }
    guard stream != nil, case .responding = state else {
      return producer.resume(throwing: HTTPServerError(.connectionClosed, "the client closed the connection"))
    }
    if context.channel.isWritable { return producer.resume() }
    self.producer = producer
    restartTimeout(core.limits.writeStall, context.channel)
  }

  func endStream(_ context: ChannelHandlerContext) {
    guard let framing = stream.take(), case .responding = state else { return }
    end(context, hasEnded: incoming == nil) { _ in framing.piece([]) }
  }

  /// Answers with 101 and hands the connection over; nil if it is gone.
  func upgrade(
    _ context: ChannelHandlerContext, _ response: HTTPResponse, to framing: HTTPResponse.Framing
  ) throws -> ByteStream? {
    guard case .responding = state, asked.version == .http1_1, context.channel.isActive,
      let head = HTTP1Framing.noBody.head(of: response, version: .http1_1, closes: false)
    else {
      context.close(promise: nil)
      return nil
    }
    timeout.clear()
    state = .upgraded(nil)
    // Whoever takes the connection over knows one end of it.
    context.channel.setOption(.allowRemoteHalfClosure, value: false).whenComplete { _ in }
    write(head)
    let pipeline = context.pipeline.syncOperations
    if framing != .bytes {
      // The decoder comes last: it forwards what it has to what stands behind it.
      try pipeline.addHandler(WebSocketFrameEncoder())
      try pipeline.addHandler(
        ByteToMessageHandler(WebSocketFrameDecoder(maxFrameSize: core.limits.messageBytes)))
      try pipeline.addHandler(WebSocketProtocolErrorHandler())
      try pipeline.addHandler(
        NIOWebSocketFrameAggregator(
          minNonFinalFragmentSize: 0, maxAccumulatedFrameCount: HTTPLimits.messageFragments,
          maxAccumulatedFrameSize: core.limits.messageBytes))
      try pipeline.addHandler(WebSocketMessages(sends: framing == .textWebSocket ? .text : .binary))
    }
    let stream = try ByteStream.attach(to: context.channel)
    pipeline.removeHandler(context: decoder, promise: nil)
    pipeline.removeHandler(self, promise: nil)
    return stream
  }

  /// Writes a response whose body is bytes.
  private func finish(_ context: ChannelHandlerContext, _ response: HTTPResponse, hasEnded: Bool) {
    guard case .bytes(let bytes) = response.body else { return }
    let (version, body) = (asked.version, asked.isHead ? [] : bytes)
    end(context, hasEnded: hasEnded) {
      HTTP1Framing(response, version: version).head(of: response, version: version, closes: $0, body: body)
    }
  }

  /// Writes a response's last bytes, and goes on to the next request or closes.
  ///
  /// - Parameter hasEnded: whether all of the request is here.
  private func end(_ context: ChannelHandlerContext, hasEnded: Bool, bytes: (_ closes: Bool) -> ByteBuffer?) {
    let keepAlive = asked.mayKeepAlive && !core.isDraining && hasEnded && !isInputClosed
    abandonBody()
    state = keepAlive ? .idle : .leaving(isSent: false, hasEnded: hasEnded)
    restartTimeout(keepAlive ? core.limits.idle : core.limits.writeStall, context.channel)
    guard keepAlive else {
      let (me, channel) = (NIOLoopBound(self, eventLoop: context.eventLoop), context.channel)
      let sent = context.eventLoop.makePromise(of: Void.self)
      sent.futureResult.whenComplete { result in me.value.answerLeft(channel, result) }
      return write(bytes(true), promise: sent)
    }
    write(bytes(false))
    while !isResponseDue, let input = backlog.popFirst() { take(input, context) }
    if backlog.isEmpty { backlog = [] }
    if isReadHeld { read(context: context) }
  }

  /// - Parameter buffer: nil for a head that can't be written; the connection is cut then.
  private func write(_ buffer: ByteBuffer?, promise: EventLoopPromise<Void>? = nil) {
    if let buffer {
      decoder.writeAndFlush(NIOAny(buffer), promise: promise)
      if !decoder.channel.isWritable, decoder.channel.isActive { buffered.responses += buffer.readableBytes }
      return
    }
    core.logger.warning("a response has a malformed header field, and its connection is closed")
    state = .leaving(isSent: false, hasEnded: true)
    decoder.close(promise: promise)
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
