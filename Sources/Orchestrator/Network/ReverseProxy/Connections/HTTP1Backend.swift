import HTTP2
import NIOCore
import NIOSSL
import NIOTLS

/// An HTTP/1.1 connection to an endpoint. It carries one exchange at a time, and waits in the endpoint's pool between
/// them.
final class HTTP1Backend: HTTP1Socket, BackendSide {
  private let endpoint: Endpoint
  private var exchange: Exchange?
  private var isDialing = false
  private(set) var isReady = false
  private var wasReused = false

  // The state of the current exchange.
  private var sendsChunks = false
  private var mayUpgrade = false
  private var isTunnel = false
  private var isRequestComplete = false
  /// Whether any of the request has gone to the socket.
  private var hasSent = false
  private var hasHead = false
  private var isPersistent = false
  private var body = BodyReader()

  init(to endpoint: Endpoint, on loop: ProxyLoop) {
    self.endpoint = endpoint
    super.init(on: loop)
    needsFlush()
  }

  func attach(_ exchange: Exchange) {
    self.exchange = exchange
    (hasSent, hasHead, seconds) = (false, false, 0)
  }

  // MARK: Connecting

  override func flush() {
    if state == .open, !isDialing {
      isDialing = true
      return loop.dial(endpoint, handler: self, isHTTP2: false, seconds: exchange?.connectSeconds) { self.fail($0) }
    }
    hasSent = isReady
    super.flush()
  }

  override func channelActive(context: ChannelHandlerContext) {
    if !endpoint.isTLS { connected() }
  }

  override func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if case TLSUserEvent.handshakeCompleted = event { connected() }
    if case ChannelEvent.inputClosed = event { inputClosed(context.channel) }
  }

  private func connected() {
    isReady = true
    exchange?.backendConnected()
  }

  // MARK: Requests

  func sendHead(of request: ForwardedRequest) {
    (sendsChunks, mayUpgrade, isRequestComplete) = (request.isChunked, request.isUpgrade, !request.hasBody)
    output.writeImmutableBuffer(request.head)
    needsFlush()
  }

  func sendBody(_ bytes: Bytes) {
    if sendsChunks { output.putChunk(bytes) } else { output.put(bytes) }
    needsFlush()
  }

  func sendEnd(trailers: [HeaderField]) {
    isRequestComplete = true
    if sendsChunks { output.putLastChunk(trailers: trailers) }
    needsFlush()
  }

  func cancel() {
    exchange = nil
    // A tunnel's last bytes count, such as a WebSocket's close frame.
    if isTunnel { finish() } else { close() }
  }

  override func drained() { exchange?.backendDrained() }

  // MARK: Responses

  override func consume(_ bytes: Bytes) -> Int {
    guard let exchange, hasSent else {
      // No request is outstanding. Some servers send a 408 before they close an idle connection.
      fail(.unread)
      return bytes.count
    }
    var offset = 0
    do throws(Refusal) {
      while !hasHead {
        let head = loop.response
        guard let size = try head.parseResponse(bytes.part(offset, bytes.count)) else { return offset }
        offset += size
        // The proxy has answered `Expect` itself, and other interim responses are hints.
        if head.status >= 200 || head.status == 101 { try begin(head, of: exchange) }
      }
      while let piece = try body.next(in: bytes, at: &offset) { exchange.responseBody(piece) }
      if body.knownRest >= ProxyLimits.leastSpliceBytes, !endpoint.isTLS { splice(to: exchange) }
      if body.isDone { complete(isReusable: offset == bytes.count) }
    } catch {
      fail(.invalidResponse)
    }
    return offset
  }

  /// Splices as much of the remaining body as has arrived. All bytes read so far must already have been forwarded.
  private func splice(to exchange: Exchange) {
    guard let channel = context?.channel,
      let socket = channel as? any NIOTransportAccessibleChannelCore<NIOBSDSocket.Handle>,
      let size = try? socket.withUnsafeTransport({ exchange.spliceResponse(from: $0, atMost: body.knownRest) }),
      size > 0
    else { return }
    body.skip(size)
    // Full reads would make NIO's buffer grow until it takes whole bodies.
    try? channel.syncOptions?.setOption(.recvAllocator, value: AdaptiveRecvByteBufferAllocator.proxy)
  }

  private func begin(_ head: MessageHead, of exchange: Exchange) throws(Refusal) {
    if head.status == 101 {
      guard mayUpgrade, head.upgrade != nil else { throw .badGateway }
      (isTunnel, body) = (true, .untilClose)
    } else if exchange.isHead || head.status == 204 || head.status == 304 {
      body = BodyReader()
    } else {
      body = head.isChunked || head.contentLength >= 0 ? BodyReader(after: head) : .untilClose
    }
    hasHead = true
    isPersistent = head.isPersistent && !mayUpgrade
    exchange.responseHead(head, hasBody: !body.isDone)
  }

  private func complete(isReusable: Bool) {
    let exchange = exchange.take()
    if isReusable, isPersistent, isRequestComplete, !isCongested, !endpoint.isRetired,
      endpoint.idle.count < ProxyLimits.idleConnections
    {
      (wasReused, seconds) = (true, 0)
      endpoint.idle.append(self)
      resumeReading()
    } else {
      close()
    }
    exchange?.responseEnd(trailers: body.trailers)
  }

  override var wantsInput: Bool { exchange?.isClientCongested != true }

  func resumeResponse() { resumeReading() }

  // MARK: Time, and the end

  override func tickWhileOpen() {
    if exchange == nil {
      if seconds > ProxyLimits.idleBackendSeconds { fail(.unread) }
    } else if !isReady {
      if seconds > ProxyLimits.handshakeSeconds + (exchange?.connectSeconds ?? 0) { fail(.noHandshake) }
    } else {
      let limit = hasHead ? ProxyLimits.unacknowledgedStreamSeconds : ProxyLimits.unacknowledgedSeconds
      // Check only now and then: the check costs a system call, and there may be thousands of WebSockets.
      guard hasHead ? seconds.isMultiple(of: limit) : seconds >= limit else { return }
      if context?.channel.isPeerSilent(for: limit) == true { fail(.silent) }
    }
  }

  override func leave(lostNodes: Set<String>) {
    guard state == .open, lostNodes.contains(endpoint.node), exchange?.hasReachableEndpoint != false else { return }
    context?.channel.dropUnsentAtClose()
    fail(.nodeLost(wasSent: hasSent))
  }

  private func inputClosed(_ channel: any Channel) {
    guard exchange != nil, isReady else { return fail(.noHandshake) }
    if hasHead, body.endsWithConnection { return complete(isReusable: false) }
    fail(!hasHead && (!hasSent || channel.didPeerCloseFirst) ? .unread : .closed(wasReused: wasReused))
  }

  override func ended(_ error: (any Error)?) {
    // Many servers close without sending TLS's `close_notify`.
    if case NIOSSLError.uncleanShutdown? = error as? NIOSSLError, let context { return inputClosed(context.channel) }
    guard isReady else { return fail(.noHandshake) }
    fail(!hasSent ? .unread : BackendFailure(error, wasReused: wasReused))
  }

  /// Closes the connection, and reports the failure to the exchange if there is one.
  private func fail(_ failure: BackendFailure) {
    close()
    guard let exchange = exchange.take() else { return endpoint.idle.removeAll { $0 === self } }
    exchange.backendFailed(failure)
  }
}
