import EventLoops
import HTTP2
import NIOCore

/// HTTP/2 on one connection: collects requests, runs the listener's handler for each, sends responses.
///
/// All state belongs to the connection's event loop; a request's task reaches it through
/// `StreamOutput`. A piece of a streamed response counts as sent when nothing of it waits for the
/// client's flow-control window any more, so each stream holds its own producer back and no other.
final class HTTP2Exchange: HTTP2Delegate {
  private struct Stream {
    var request: HTTPRequest?
    /// The body that still comes while the request is answered.
    var incoming: RequestBody?
    var task: Task<Void, Never>?
    /// A piece that waits for the client's window, and what ends the wait.
    var pending: EventLoopPromise<Void>?
    /// When the handler is cancelled; or, where the client is waited for, the stream reset.
    var timeout: (deadline: NIODeadline, resets: Bool)?
  }

  private let core: ListenerCore
  private var peer: ConnectionPeer
  private var streams: [StreamID: Stream] = [:]
  private let loop: any EventLoop
  private let executor: EventLoopExecutor
  /// Set to the earliest timeout of all streams, or earlier.
  private let timer: DeadlineTimer
  /// Handlers that have not returned yet.
  private var runningHandlers = 0

  init(core: ListenerCore, peer: ConnectionPeer, loop: any EventLoop) {
    self.core = core
    self.peer = peer
    self.loop = loop
    executor = EventLoopExecutor(loop)
    timer = DeadlineTimer(on: loop)
  }

  /// The handler for the channel. It keeps this object for as long as the channel lives.
  func makeHandler() -> HTTP2Handler {
    var limits = HTTP2Limits()
    limits.maxConcurrentStreams = core.limits.concurrentStreams
    limits.maxHeaderListSize = core.limits.requestHeadBytes
    limits.drainTimeout = core.limits.drain
    let handler = HTTP2Handler(
      connection: HTTP2Connection(role: .server, limits: limits, automaticWindowUpdates: false),
      delegate: self)
    handler.held = core.held
    return handler
  }

  // MARK: Requests

  func http2(
    _ handler: HTTP2Handler, headers: HeaderBlock, on stream: StreamID, endStream: Bool
  ) {
    guard let target = RequestTarget(String(decoding: headers.path, as: UTF8.self)) else {
      refuse(handler, stream, 400, "the request's target is malformed")
      return
    }
    let method = String(decoding: headers.method, as: UTF8.self)
    let isStreamed =
      !endStream && core.policy.streamsBody(method, String(decoding: headers.path, as: UTF8.self))
    if !isStreamed, headers.contentLength > Int64(core.limits.requestBodyBytes) {
      refuse(handler, stream, 413, "the request's body is too large")
      return
    }
    streams[stream] = Stream(
      request: HTTPRequest(
        method: method, target: target, fields: Self.fields(of: headers), body: [],
        connection: peer.currentFacts(in: core)))
    if isStreamed { streams[stream]?.incoming = makeBody(handler, stream) }
    if endStream || isStreamed {
      dispatch(handler, stream)
    } else {
      limit(handler, stream, to: core.limits.requestRead, resets: true)
    }
  }

  /// A request's fields as HTTP/1.1 has them, by which others may be asked in turn: one line of cookies, and a host.
  /// Source: RFC 9113, sections 8.2.3 and 8.3.1.
  private static func fields(of headers: HeaderBlock) -> HTTPFields {
    var fields = HTTPFields()
    var cookies: [String] = []
    for (name, value) in headers.copyFields() where !name.hasPrefix(":") {
      if name == "cookie" { cookies.append(value) } else { fields.append(name, value) }
    }
    if !cookies.isEmpty { fields.append("cookie", cookies.joined(separator: "; ")) }
    if !fields.contains("host"), !headers.authority.isEmpty {
      fields.append("host", String(decoding: headers.authority, as: UTF8.self))
    }
    return fields
  }

  private func limit(_ handler: HTTP2Handler, _ stream: StreamID, to duration: Duration, resets: Bool) {
    let deadline = loop.now + TimeAmount(duration)
    streams[stream]?.timeout = (deadline, resets)
    expire(handler, by: deadline)
  }

  private func expire(_ handler: HTTP2Handler, by deadline: NIODeadline) {
    if deadline < timer.deadline ?? .distantFuture { timer.set(at: deadline) { self.expire(handler) } }
  }

  /// Ends what has taken too long.
  private func expire(_ handler: HTTP2Handler) {
    let now = loop.now
    for (id, stream) in streams {
      guard let (deadline, resets) = stream.timeout else { continue }
      if deadline > now {
        expire(handler, by: deadline)
      } else if resets {
        handler.connection.reset(id, .cancel)
        drop(handler, id)
      } else {
        streams[id]?.timeout = nil
        stream.task?.cancel()
      }
    }
    handler.flush()
  }

  /// A body that opens its stream's window as it is taken.
  private func makeBody(_ handler: HTTP2Handler, _ stream: StreamID) -> RequestBody {
    let bound = NIOLoopBound(handler, eventLoop: loop)
    return RequestBody { [loop] taken in
      guard taken > 0 else { return }
      loop.execute {
        bound.value.connection.consume(taken, on: stream)
        bound.value.flush()
      }
    }
  }

  func http2(
    _ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on stream: StreamID, endStream: Bool
  ) {
    if let incoming = streams[stream]?.incoming {
      if !data.isEmpty { incoming.add(Array(data)) }
      if endStream { endBody(stream) }
      return
    }
    // What is collected, or is of no use any more, doesn't hold the client back.
    handler.connection.consume(data.count, on: stream)
    guard let size = streams[stream]?.request?.body.count else { return }
    let connection = handler.connection
    if size + data.count > core.limits.requestBodyBytes
      || connection.unfinishedBytes + data.count > connection.limits.maxUnfinishedBytes
    {
      drop(handler, stream)
      refuse(handler, stream, 413, "the request's body is too large")
      return
    }
    streams[stream]?.request?.body.append(contentsOf: data)
    connection.unfinishedBytes += data.count
    if endStream { dispatch(handler, stream) }
  }

  func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on stream: StreamID) {
    if streams[stream]?.incoming != nil { endBody(stream) } else { dispatch(handler, stream) }
  }

  private func endBody(_ stream: StreamID) {
    streams[stream]?.incoming?.finish(.success(()))
    streams[stream]?.incoming = nil
  }

  private func dispatch(_ handler: HTTP2Handler, _ stream: StreamID) {
    guard var request = streams[stream]?.request else { return }
    handler.connection.unfinishedBytes -= request.body.count
    streams[stream]?.timeout = nil
    streams[stream]?.request = nil
    request.stream = streams[stream]?.incoming
    let output = StreamOutput(
      exchange: NIOLoopBound(self, eventLoop: loop), handler: NIOLoopBound(handler, eventLoop: loop), stream: stream,
      isHead: request.method == "HEAD", executor: core.policy.runsOnLoop(request) ? executor : nil)
    let executor = runningHandlers == 0 ? output.executor : nil
    runningHandlers += 1
    streams[stream]?.task = Task(executorPreference: executor) { [run = core.handler, request] in
      output.send(await run(request))
    }
    if let duration = core.policy.timeLimit(request) { limit(handler, stream, to: duration, resets: false) }
  }

  private func refuse(_ handler: HTTP2Handler, _ stream: StreamID, _ status: Int, _ text: String) {
    finishWhole(handler, stream, core.policy.refusal(status, text), isHead: false)
  }

  // MARK: The end of streams

  func http2(_ handler: HTTP2Handler, reset stream: StreamID, code: HTTP2ErrorCode) {
    drop(handler, stream)
  }

  func http2Closed(_ handler: HTTP2Handler, error: (any Error)?) {
    for stream in Array(streams.keys) { drop(handler, stream) }
    timer.stop()
  }

  private func drop(_ handler: HTTP2Handler, _ id: StreamID) {
    guard let stream = streams.removeValue(forKey: id) else { return }
    handler.connection.unfinishedBytes -= stream.request?.body.count ?? 0
    stream.task?.cancel()
    stream.incoming?.abandon()
    stream.pending?.fail(
      HTTPServerError(.connectionClosed, "the client cancelled the request"))
  }

  // MARK: Responses, on the event loop

  /// Sends a whole response, or the head of a streamed one and starts its producer.
  fileprivate func begin(_ handler: HTTP2Handler, _ response: HTTPResponse, _ output: StreamOutput) {
    runningHandlers -= 1
    let stream = output.stream
    var whole = response
    switch response.body {
    case .bytes: break
    case .stream where output.isHead: whole.body = .bytes([])
    // RFC 9113, section 8.6: HTTP/2 has no upgrade.
    case .upgrade: whole = .text(400, "an upgrade needs HTTP/1.1")
    case .stream(let produce):
      guard streams[stream] != nil, handler.connection.sendHeaders(stream, head(response)) else { return }
      streams[stream]?.timeout = nil
      streams[stream]?.task = Task(executorPreference: output.executor) { await output.run(produce) }
      return handler.flush()
    }
    finishWhole(handler, stream, whole, isHead: output.isHead)
  }

  private func finishWhole(_ handler: HTTP2Handler, _ stream: StreamID, _ response: HTTPResponse, isHead: Bool) {
    streams.removeValue(forKey: stream)?.incoming?.abandon()
    guard case .bytes(let bytes) = response.body else { return }
    let hasBody = !isHead && !bytes.isEmpty && response.status != 204 && response.status != 304
    var response = response
    if response.status != 204 && response.status != 304 {
      response.fields["Content-Length"] = String(bytes.count)
    }
    handler.connection.sendHeaders(stream, head(response), endStream: !hasBody)
    if hasBody { handler.connection.sendData(stream, bytes, endStream: true) }
    handler.flush()
  }

  fileprivate func writePiece(
    _ handler: HTTP2Handler, _ stream: StreamID, _ bytes: [UInt8],
    promise: EventLoopPromise<Void>
  ) {
    let isSent =
      streams[stream] != nil
      && handler.connection.sendData(stream, bytes)
    guard isSent else {
      promise.fail(HTTPServerError(.connectionClosed, "the client cancelled the request"))
      return
    }
    // Set before flushing, which may report the stream writable at once.
    streams[stream]?.pending = promise
    limit(handler, stream, to: core.limits.writeStall, resets: true)
    handler.flush()
    if handler.connection.queuedBytes(on: stream) == 0, !handler.isCongested {
      http2(handler, writable: stream)
    } else if handler.isCongested {
      congested.insert(stream)
    }
  }

  /// Streams whose piece is framed but waits for the socket.
  private var congested: Set<StreamID> = []

  /// The socket has caught up: what waited only for it goes on.
  func resumeCongested(_ handler: HTTP2Handler) {
    guard !congested.isEmpty, !handler.isCongested else { return }
    let waiting = congested
    congested = []
    for stream in waiting where handler.connection.queuedBytes(on: stream) == 0 {
      http2(handler, writable: stream)
    }
  }

  func http2(_ handler: HTTP2Handler, writable stream: StreamID) {
    guard let pending = streams[stream]?.pending else { return }
    streams[stream]?.pending = nil
    streams[stream]?.timeout = nil
    pending.succeed()
  }

  fileprivate func endStream(_ handler: HTTP2Handler, _ stream: StreamID, isComplete: Bool) {
    guard let ended = streams.removeValue(forKey: stream) else { return }
    ended.incoming?.abandon()
    if isComplete {
      handler.connection.sendData(
        stream, UnsafeRawBufferPointer(start: nil, count: 0), endStream: true)
    } else {
      handler.connection.reset(stream, .internalError)
    }
    handler.flush()
  }

  private func head(_ response: HTTPResponse) -> HeaderTemplate {
    var fields = [HeaderField(":status", String(response.status))]
    for field in response.fields.fields {
      let name = field.name.lowercased()
      // What belongs to a connection has no place here (RFC 9113, section 8.2.2).
      if ["connection", "keep-alive", "transfer-encoding", "upgrade"].contains(name) { continue }
      fields.append(HeaderField(name, field.value, indexing: .plain))
    }
    fields.append(HeaderField("date", HTTPDate.now(), indexing: .plain))
    return HeaderTemplate(fields, isReusable: false)
  }
}

/// The way from a request's task to its stream.
private struct StreamOutput: Sendable {
  let exchange: NIOLoopBound<HTTP2Exchange>
  let handler: NIOLoopBound<HTTP2Handler>
  let stream: StreamID
  let isHead: Bool
  /// Where a streamed body is produced; nil for any processor.
  let executor: EventLoopExecutor?

  private var loop: any EventLoop { exchange.eventLoop }

  func send(_ response: HTTPResponse) { loop.enter { exchange.value.begin(handler.value, response, self) } }

  /// Runs the producer of a body whose head has left.
  func run(_ produce: @Sendable (ResponseWriter) async throws -> Void) async {
    let isComplete = (try? await produce(ResponseWriter { try await write($0) })) != nil
    loop.enter { exchange.value.endStream(handler.value, stream, isComplete: isComplete) }
  }

  private func write(_ bytes: [UInt8]) async throws {
    let promise = loop.makePromise(of: Void.self)
    loop.enter { exchange.value.writePiece(handler.value, stream, bytes, promise: promise) }
    try await promise.futureResult.get()
  }
}

/// Stands behind the HTTP/2 handler and tells it, and the exchange, what happens to the channel.
final class HTTP2Attendant: ChannelInboundHandler {
  typealias InboundIn = Never

  private let handler: HTTP2Handler
  private let exchange: HTTP2Exchange

  init(handler: HTTP2Handler, exchange: HTTP2Exchange) {
    self.handler = handler
    self.exchange = exchange
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if event is DrainEvent { handler.drain() }
    context.fireUserInboundEventTriggered(event)
  }

  func channelWritabilityChanged(context: ChannelHandlerContext) {
    exchange.resumeCongested(handler)
    context.fireChannelWritabilityChanged()
  }
}
