import HTTP2
import NIOCore

/// A client's HTTP/2 connection: an exchange for each stream.
final class HTTP2Client: Link, HTTP2Delegate {
  private final class Stream: ClientSide {
    let id: StreamID
    let owner: HTTP2Client
    var exchange: Exchange?
    /// Request bytes for which the client has not been sent a window update yet.
    var unconsumed = 0

    init(_ id: StreamID, of owner: HTTP2Client) {
      self.id = id
      self.owner = owner
    }

    var isCongested: Bool { owner.connection.queuedBytes(on: id) > 0 }

    /// `HTTP2Connection` sends no interim responses. Clients wait a moment, and then send their body.
    func sendContinue() {}

    func sendHead(_ head: MessageHead, hasBody: Bool) {
      let fields = owner.loop.http2Fields
      fields.add(":status", number: Int64(head.status))
      owner.connection.sendHeaders(id, fields.template, extra: fields.finish(with: head), endStream: !hasBody)
      owner.needsFlush()
    }

    func sendBody(_ bytes: Bytes) {
      owner.connection.sendData(id, bytes)
      owner.needsFlush()
    }

    func sendEnd(trailers: [HeaderField]) {
      owner.connection.sendEnd(id, trailers: trailers)
      leave()
    }

    func abort() {
      owner.connection.reset(id, .internalError)
      leave()
    }

    func resumeRequest() {
      guard unconsumed > 0, exchange?.isBackendCongested == false else { return }
      owner.connection.consume(unconsumed, on: id)
      unconsumed = 0
      owner.needsFlush()
    }

    func leave() {
      exchange = nil
      owner.streams[id] = nil
      owner.idleSeconds = 0
      owner.needsFlush()
    }
  }

  private let origin: Origin
  private let connection: HTTP2Connection
  private var handler: HTTP2Handler?
  private var streams: [StreamID: Stream] = [:]
  private var idleSeconds = 0

  init(from origin: Origin, on loop: ProxyLoop) {
    var limits = HTTP2Limits.proxy
    limits.drainTimeout = .seconds(loop.settings.drainSeconds)
    connection = HTTP2Connection(role: .server, limits: limits, automaticWindowUpdates: false)
    self.origin = origin
    super.init(on: loop)
  }

  func makeHandler() -> HTTP2Handler {
    let handler = HTTP2Handler(connection: connection, delegate: self)
    handler.held = loop.unread
    self.handler = handler
    return handler
  }

  // MARK: HTTP2Delegate

  func http2(_ handler: HTTP2Handler, headers: HeaderBlock, on id: StreamID, endStream: Bool) {
    let stream = Stream(id, of: self)
    do { try loop.request.fill(from: headers) } catch { return stream.refuse(error, on: loop) }
    guard !loop.request.method.isEmpty else { return stream.refuse(.badRequest, on: loop) }
    let exchange = Exchange(client: stream, on: loop)
    stream.exchange = exchange
    streams[id] = stream
    exchange.start(loop.request, hasBody: !endStream, from: origin)
    if loop.phase != .serving { handler.drain() }
  }

  func http2(_ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on id: StreamID, endStream: Bool) {
    guard let stream = streams[id] else { return }
    stream.exchange?.requestBody(data)
    stream.unconsumed += data.count
    if endStream { stream.exchange?.requestEnd(trailers: []) } else { stream.resumeRequest() }
  }

  func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on id: StreamID) {
    guard let exchange = streams[id]?.exchange else { return }
    do { try loop.request.fill(from: trailers) } catch { return exchange.fail(error) }
    exchange.requestEnd(trailers: loop.request.trailers)
  }

  func http2(_ handler: HTTP2Handler, reset id: StreamID, code: HTTP2ErrorCode) {
    guard let stream = streams[id] else { return }
    stream.exchange?.cancel()
    stream.leave()
  }

  func http2(_ handler: HTTP2Handler, writable id: StreamID) { streams[id]?.exchange?.clientDrained() }

  func http2Closed(_ handler: HTTP2Handler, error: (any Error)?) {
    for stream in streams.values { stream.exchange.take()?.cancel() }
    streams = [:]
    self.handler = nil
    loop.remove(self)
  }

  // MARK: Link

  override func flush() { handler?.flush() }

  override func tick() {
    for stream in Array(streams.values) { stream.exchange?.tick() }
    guard streams.isEmpty else { return }
    idleSeconds += 1
    if idleSeconds > (loop.phase == .serving ? ProxyLimits.idleClientSeconds : ProxyLimits.idleAfterHandoverSeconds) {
      handler?.drain()
    }
  }

  override func drain() {
    idleSeconds = 0
    if !streams.isEmpty || loop.phase == .stopping { handler?.drain() }
  }

  override var holdsClient: Bool {
    loop.phase != .stopping || connection.streamCount > 0 || !connection.output.isEmpty || handler?.isCongested == true
  }
}
