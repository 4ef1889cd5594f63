import HTTP2
import NIOCore

/// An HTTP/2 connection to an endpoint, which many exchanges share.
final class HTTP2Backend: Link, HTTP2Delegate {
  private final class Stream: BackendSide {
    let owner: HTTP2Backend
    var exchange: Exchange?
    /// Nil until the connection is made.
    var id: StreamID?
    /// Response bytes for which the backend has not been sent a window update yet.
    var unconsumed = 0

    init(for exchange: Exchange, of owner: HTTP2Backend) {
      self.exchange = exchange
      self.owner = owner
    }

    var isReady: Bool { owner.isReady }
    var isCongested: Bool { id.map { owner.connection.queuedBytes(on: $0) > 0 } ?? false }

    func sendHead(of request: ForwardedRequest) {
      let (head, fields) = (owner.loop.forwarded, owner.loop.http2Fields)
      id = request.head.withUnsafeReadableBytes { bytes -> StreamID? in
        guard (try? head.parseRequest(bytes, limit: .max)) != nil else { return nil }
        fields.add(Bytes(text: ":method"), head.method)
        fields.add(Bytes(text: ":scheme"), Bytes(text: owner.endpoint.isTLS ? "https" : "http"))
        fields.add(Bytes(text: ":authority"), head.authority ?? .empty)
        fields.add(Bytes(text: ":path"), head.target, .plain)
        if head.acceptsTrailers { fields.add(Bytes(text: "te"), Bytes(text: "trailers")) }
        return owner.connection.openStream(
          fields.template, extra: fields.finish(with: head), endStream: !request.hasBody)
      }
      if let id { owner.streams[id] = self } else { owner.unopened.append(self) }
      owner.needsFlush()
    }

    func sendBody(_ bytes: Bytes) {
      guard let id, !bytes.isEmpty else { return }
      owner.connection.sendData(id, bytes)
      owner.needsFlush()
    }

    func sendEnd(trailers: [HeaderField]) {
      guard let id else { return }
      owner.connection.sendEnd(id, trailers: trailers)
      owner.needsFlush()
    }

    func cancel() { _ = leave() }

    func resumeResponse() {
      guard let id, unconsumed > 0, exchange?.isClientCongested == false else { return }
      owner.connection.consume(unconsumed, on: id)
      unconsumed = 0
      owner.needsFlush()
    }

    /// Lets go of the exchange, and resets the stream if it is still open.
    func leave() -> Exchange? {
      if let id {
        owner.connection.reset(id, .cancel)
        owner.streams[id] = nil
        owner.needsFlush()
      }
      return exchange.take()
    }
  }

  private let endpoint: Endpoint
  private let connection: HTTP2Connection
  private var handler: HTTP2Handler?
  private var streams: [StreamID: Stream] = [:]
  /// Streams that wait for the connection. Once it is ready, the streams that exceeded the backend's stream limit.
  private var unopened: [Stream] = []
  /// The backend's SETTINGS have come: it speaks HTTP/2, and has said how many streams it takes.
  private var isReady = false
  private var isClosed = false
  /// Seconds for which the connection has had no open stream, including the time before it is ready.
  private var idleSeconds = 0
  /// The connect timeout of the first request's route.
  private var connectSeconds: Int?

  init(to endpoint: Endpoint, on loop: ProxyLoop) {
    var limits = HTTP2Limits.proxy
    // TCP's keep-alive notices a lost machine, so a backend that is merely slow keeps its connection.
    limits.keepAliveInterval = HTTP2Limits.idlePingInterval
    connection = HTTP2Connection(role: .client, limits: limits, automaticWindowUpdates: false)
    self.endpoint = endpoint
    super.init(on: loop)
    needsFlush()
  }

  var hasRoom: Bool { connection.canOpenStream && streams.count + unopened.count < ProxyLimits.streams }

  func attach(_ exchange: Exchange) -> any BackendSide {
    let stream = Stream(for: exchange, of: self)
    if isReady { idleSeconds = 0 } else { unopened.append(stream) }
    return stream
  }

  // MARK: HTTP2Delegate

  func http2SettingsChanged(_ handler: HTTP2Handler) {
    guard !isReady else { return }
    isReady = true
    for stream in takeUnopened() { stream.exchange?.backendConnected() }
  }

  func http2(_ handler: HTTP2Handler, headers: HeaderBlock, on id: StreamID, endStream: Bool) {
    guard let stream = streams[id], let exchange = stream.exchange else { return }
    let head = loop.response
    let isBodiless = exchange.isHead || headers.status == 204 || headers.status == 304
    // A Content-Length without a body would make an HTTP/1 client wait for that body.
    guard (try? head.fill(from: headers)) != nil, isBodiless || !endStream || head.contentLength <= 0 else {
      stream.leave()?.backendFailed(.invalidResponse)
      return
    }
    exchange.responseHead(head, hasBody: !endStream && !isBodiless)
    if endStream || isBodiless { stream.leave()?.responseEnd(trailers: []) }
  }

  func http2(_ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on id: StreamID, endStream: Bool) {
    guard let stream = streams[id] else { return }
    if !data.isEmpty { stream.exchange?.responseBody(data) }
    stream.unconsumed += data.count
    if endStream { stream.leave()?.responseEnd(trailers: []) } else { stream.resumeResponse() }
  }

  func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on id: StreamID) {
    guard let exchange = streams[id]?.leave() else { return }
    do { try loop.response.fill(from: trailers) } catch { return exchange.backendFailed(.invalidResponse) }
    exchange.responseEnd(trailers: loop.response.trailers)
  }

  func http2(_ handler: HTTP2Handler, reset id: StreamID, code: HTTP2ErrorCode) {
    streams[id]?.leave()?.backendFailed(code == .refusedStream ? .unread : .closed(wasReused: false))
  }

  func http2(_ handler: HTTP2Handler, writable id: StreamID) { streams[id]?.exchange?.backendDrained() }

  func http2Closed(_ handler: HTTP2Handler, error: (any Error)?) {
    // A connect that failed is reported by `dial`, earlier.
    close(isReady ? BackendFailure(error, wasReused: true) : .noHandshake)
  }

  // MARK: Link

  override func flush() {
    guard !isClosed else { return }
    guard let handler else {
      let handler = HTTP2Handler(connection: connection, delegate: self)
      self.handler = handler
      connectSeconds = unopened.first?.exchange?.connectSeconds
      return loop.dial(endpoint, handler: handler, isHTTP2: true, seconds: connectSeconds) { self.close($0) }
    }
    if isReady { for stream in takeUnopened() { stream.leave()?.backendFailed(.unread) } }
    handler.flush()
  }

  override func tick() {
    idleSeconds = streams.isEmpty ? idleSeconds + 1 : 0
    if !isReady {
      if idleSeconds > ProxyLimits.handshakeSeconds + (connectSeconds ?? 0) { close(.noHandshake) }
    } else if streams.isEmpty {
      if endpoint.isRetired || idleSeconds > ProxyLimits.idleBackendSeconds { close(.unread) }
    } else if handler?.channel?.isPeerSilent(for: ProxyLimits.unacknowledgedStreamSeconds) == true {
      close(.silent)
    }
  }

  override func leave(lostNodes: Set<String>) {
    guard lostNodes.contains(endpoint.node) else { return }
    let all = unopened + streams.values
    for stream in all where stream.exchange?.hasReachableEndpoint == true {
      stream.leave()?.backendFailed(.nodeLost(wasSent: stream.id != nil))
    }
    guard all.allSatisfy({ $0.exchange == nil }) else { return }
    handler?.channel?.dropUnsentAtClose()
    close(.silent)
  }

  private func takeUnopened() -> [Stream] {
    defer { unopened = [] }
    return unopened
  }

  private func close(_ failure: BackendFailure) {
    guard !isClosed else { return }
    isClosed = true
    endpoint.shared.removeAll { $0 === self }
    loop.remove(self)
    for stream in takeUnopened() { stream.leave()?.backendFailed(isReady ? .unread : failure) }
    for stream in Array(streams.values) { stream.leave()?.backendFailed(failure) }
    handler.take()?.close()
  }
}
