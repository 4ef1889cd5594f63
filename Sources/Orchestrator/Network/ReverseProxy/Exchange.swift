import HTTP2
import Logging
import NIOCore

/// The client's side of an exchange: an HTTP/1 connection or an HTTP/2 stream. `sendEnd` or `abort` is the last call.
protocol ClientSide: AnyObject {
  /// Whether the client is behind with reading. It calls `Exchange.clientDrained` when it has caught up.
  var isCongested: Bool { get }
  /// The request has a backend, and its body is wanted.
  func sendContinue()
  func sendHead(_ head: MessageHead, hasBody: Bool)
  func sendBody(_ bytes: Bytes)
  /// Forwards the body bytes that have arrived at a backend's socket, without copying them. Returns the number of
  /// bytes; 0 if splicing isn't possible.
  func spliceBody(from socket: CInt, atMost limit: Int) -> Int
  func sendEnd(trailers: [HeaderField])
  /// The response can't be completed. Ends it in a way that the client can recognize as a failure.
  func abort()
  /// The backend takes more of the request.
  func resumeRequest()
}

/// The backend's side of one attempt. It lets go of the exchange before it reports the response's end or a failure.
protocol BackendSide: AnyObject {
  /// Whether the connection is made. If not, it calls `Exchange.backendConnected` later.
  var isReady: Bool { get }
  /// Whether the backend is behind with reading. It calls `Exchange.backendDrained` when it has caught up.
  var isCongested: Bool { get }
  func sendHead(of request: ForwardedRequest)
  func sendBody(_ bytes: Bytes)
  func sendEnd(trailers: [HeaderField])
  /// Nobody wants the response any more.
  func cancel()
  /// The client takes more of the response.
  func resumeResponse()
}

extension ClientSide {
  func spliceBody(from socket: CInt, atMost limit: Int) -> Int { 0 }

  func refuse(_ refusal: Refusal, isHead: Bool = false, fields: [TextField] = [], on loop: ProxyLoop) {
    let hasBody = !isHead && refusal != .noContent
    loop.response.fill(with: refusal)
    loop.response.with(fields) { sendHead(loop.response, hasBody: hasBody) }
    if hasBody { sendBody(Bytes(text: refusal.body)) }
    sendEnd(trailers: [])
  }
}

/// One request and its response, between a client and a backend that may speak different versions of HTTP.
///
///     HTTP1Client ─┐  start, requestBody, requestEnd ▶           ┌─ HTTP1Backend
///                  ├───────────────── Exchange ──────────────────┤
///     HTTP2Client ─┘  ◀ responseHead, responseBody, responseEnd  └─ HTTP2Backend
///
/// Bodies pass through as they arrive. While one side is congested, the other stops reading (HTTP/1) or opens no window
/// (HTTP/2). The head and a small body are kept until the response begins, so that another endpoint can be tried;
/// `BackendFailure` says when. After `101 Switching Protocols` both directions are bodies that end with the connection.
final class Exchange {
  private let loop: ProxyLoop
  /// Nil once the exchange is over.
  private var client: (any ClientSide)?
  private var backend: (any BackendSide)?
  private var service: Service?
  private var endpoint: Endpoint?
  /// An endpoint for each attempt that failed.
  private var tried: [Endpoint] = []

  private var request = ForwardedRequest()
  private(set) var isHead = false
  /// The body so far; nil if it is empty or no longer kept.
  private var body: ByteBuffer?
  private var trailers: [HeaderField] = []
  private var isRequestComplete = false
  /// Whether the current backend has been sent all of the request that has arrived so far.
  private var isForwarding = false
  private var canReplay = true
  private var hasResponded = false
  /// Whether either side may be silent for long by design: a tunnel or a gRPC call.
  private var isStream = false
  private var silentSeconds = 0

  /// The state that only routes with a `RoutePolicy` need.
  private final class Terms {
    let limits: RoutePolicy.Limits
    var verdict: Verdict = Verdict()
    /// Runs `Verdict.deferred`.
    var task: Task<Void, Never>?
    var bodyBytes: Int64 = 0

    init(_ limits: RoutePolicy.Limits) { self.limits = limits }
  }

  private var terms: Terms?

  init(client: any ClientSide, on loop: ProxyLoop) {
    self.client = client
    self.loop = loop
  }

  // MARK: From the client

  func start(_ head: MessageHead, hasBody: Bool, from origin: Origin) {
    isHead = head.method.equals("HEAD")
    isRequestComplete = !hasBody
    if loop.settings.dropsAmbiguousHeaders { head.dropAmbiguousFields() }
    do throws(Refusal) {
      guard !head.method.equals("CONNECT") else { throw .methodNotAllowed }
      let host = try Router.host(in: head.authority ?? .empty)
      let origin = origin.isProxy ? origin.stated(in: head, proxies: loop.settings.trustedProxies) : origin
      let destination: Destination?
      if let path = RequestPath.plain(in: head.target) {
        destination = try loop.routes.router.destination(host: host, path: path)
        request = ForwardedRequest(head, target: head.target, hasBody: hasBody, from: origin)
      } else {
        let normalized = try RequestPath.normalize(head.target)
        destination = try loop.routes.router.destination(host: host, path: normalized.path, of: head.target)
        request = normalized.target.withUnsafeBytes {
          ForwardedRequest(head, target: $0, hasBody: hasBody, from: origin)
        }
      }
      guard let destination else { throw .noRoute }
      service = destination.service
      guard let policy = destination.policy else { return try forward(expectsContinue: head.expectsContinue) }
      terms = Terms(policy.limits)
      let filter = policy.filtersHTTPS || !origin.isSecure ? policy.filter : nil
      var verdict = filter?(InspectedRequest(request, received: head, from: origin)) ?? Verdict()
      if verdict.refusal == nil, head.contentLength > policy.limits.bodyBytes ?? .max {
        verdict.refusal = .bodyTooLarge
      }
      follow(verdict, expectsContinue: head.expectsContinue)
    } catch {
      fail(error)
    }
  }

  @inline(__always)
  private func forward(expectsContinue: Bool) throws(Refusal) {
    guard let service, let endpoint = service.pick(except: [], now: loop.now) else { throw .noEndpoints }
    isStream = request.isGRPC
    if expectsContinue, request.hasBody { client?.sendContinue() }
    attempt(endpoint, of: service, isFresh: false)
  }

  /// While a verdict is deferred, the body waits as it does for a connection.
  private func follow(_ verdict: Verdict, expectsContinue: Bool) {
    guard client != nil, let terms else { return }
    (terms.verdict, terms.task) = (verdict, nil)
    if let refusal = verdict.refusal { return fail(refusal) }
    if let deferred = verdict.deferred {
      let promise = loop.eventLoop.makePromise(of: Verdict.self)
      promise.futureResult.assumeIsolated().whenSuccess { self.follow($0, expectsContinue: expectsContinue) }
      terms.task = Task { promise.succeed(await deferred()) }
      return
    }
    do {
      try request.edit(as: verdict)
      try forward(expectsContinue: expectsContinue)
    } catch {
      fail(error)
    }
  }

  func requestBody(_ bytes: Bytes) {
    silentSeconds = 0
    if let terms, request.isChunked {
      terms.bodyBytes += Int64(bytes.count)
      if terms.bodyBytes > terms.limits.bodyBytes ?? .max { return fail(.bodyTooLarge) }
    }
    if isForwarding { backend?.sendBody(bytes) }
    guard canReplay else { return }
    if isForwarding, (body?.readableBytes ?? 0) + bytes.count > ProxyLimits.replayBytes { return forgetBody() }
    if body == nil { body = ByteBuffer() }
    body?.put(bytes)
  }

  func requestEnd(trailers: [HeaderField]) {
    isRequestComplete = true
    // Some servers merge trailers into the headers, where a trailer could spoof a header that a filter sets.
    let trailers =
      trailers.isEmpty || terms?.verdict.droppedNames.isEmpty == false
      ? [] : trailers.filter { !loop.settings.dropsAmbiguousHeaders || $0.name.allSatisfy(\.isPlainName) }
    self.trailers = trailers
    if isForwarding { backend?.sendEnd(trailers: trailers) }
  }

  var isBackendCongested: Bool {
    isForwarding ? backend?.isCongested ?? false : body?.readableBytes ?? 0 >= ProxyLimits.replayBytes
  }

  func clientDrained() {
    silentSeconds = 0
    backend?.resumeResponse()
  }

  /// The client is gone.
  func cancel() {
    terms?.task?.cancel()
    terms?.verdict.permit = nil
    backend?.cancel()
    (client, backend) = (nil, nil)
  }

  /// Ends the exchange with the proxy's own response, if it is not too late for one.
  func fail(_ refusal: Refusal) {
    guard let client else { return }
    cancel()
    if hasResponded { return client.abort() }
    client.refuse(refusal, isHead: isHead, fields: terms?.verdict.responseFields ?? [], on: loop)
  }

  func tick() {
    silentSeconds += 1
    if isClientCongested {
      if silentSeconds > ProxyLimits.unreadSeconds { fail(.requestTimeout) }
    } else if let limit = routeTimeout {
      guard silentSeconds > limit else { return }
      warn("no progress within the route's timeout of \(limit) s")
      fail(.gatewayTimeout)
    } else if isStream || hasResponded {
      if silentSeconds > ProxyLimits.streamSeconds { fail(.gatewayTimeout) }
    } else if !isRequestComplete, !isBackendCongested {
      if silentSeconds > ProxyLimits.bodySeconds { fail(.requestTimeout) }
    } else if silentSeconds > loop.settings.responseSeconds {
      warn("no response within \(loop.settings.responseSeconds) s")
      fail(.gatewayTimeout)
    }
  }

  /// The route's own limit for what the backend is expected to do now.
  private var routeTimeout: Int? {
    guard let terms, isForwarding else { return nil }
    if isBackendCongested { return terms.limits.sendSeconds }
    return isRequestComplete || isStream || hasResponded ? terms.limits.readSeconds : nil
  }

  // MARK: From the backend

  var connectSeconds: Int? { terms?.limits.connectSeconds }
  var hasReachableEndpoint: Bool { service?.hasReachableEndpoint ?? false }

  func backendConnected() {
    guard let backend else { return }
    (isForwarding, silentSeconds) = (true, 0)
    backend.sendHead(of: request)
    guard request.hasBody else { return }
    body?.withUnsafeReadableBytes { backend.sendBody($0) }
    if isRequestComplete { backend.sendEnd(trailers: trailers) }
    client?.resumeRequest()
  }

  func responseHead(_ head: MessageHead, hasBody: Bool) {
    silentSeconds = 0
    hasResponded = true
    endpoint?.avoidedUntil = nil
    forgetBody()
    if head.status == 101 { isStream = true }
    if let terms {
      let fields = terms.verdict.responseFields + (head.status < 400 ? terms.verdict.successFields : [])
      head.with(fields) { client?.sendHead(head, hasBody: hasBody) }
    } else {
      client?.sendHead(head, hasBody: hasBody)
    }
  }

  func responseBody(_ bytes: Bytes) {
    silentSeconds = 0
    client?.sendBody(bytes)
  }

  func spliceResponse(from socket: CInt, atMost limit: Int) -> Int {
    client?.spliceBody(from: socket, atMost: limit) ?? 0
  }

  func responseEnd(trailers: [HeaderField]) {
    let client = client
    (self.client, backend) = (nil, nil)
    terms?.verdict.permit = nil
    client?.sendEnd(trailers: trailers)
  }

  var isClientCongested: Bool { client?.isCongested ?? false }

  func backendDrained() { client?.resumeRequest() }

  func backendFailed(_ failure: BackendFailure) {
    (backend, isForwarding) = (nil, false)
    guard let service, let endpoint else { return }
    tried.append(endpoint)
    if failure.isUnreachable {
      endpoint.avoidedUntil = loop.now + ProxyLimits.avoidSeconds
      endpoint.closeIdle()
    }
    if canReplay, tried.count < terms?.limits.attempts ?? ProxyLimits.attempts,
      failure.allowsRetry(isIdempotent: request.isIdempotent),
      let next = service.pick(except: tried, now: loop.now)
        ?? (failure.mayPass ? service.pick(except: [], now: loop.now) : nil)
    {
      // Retry on a fresh connection: a pool that held one closed connection may hold more.
      return attempt(next, of: service, isFresh: true)
    }
    warn("\(failure)")
    fail(failure.refusal)
  }

  // MARK: Attempts

  private func attempt(_ endpoint: Endpoint, of service: Service, isFresh: Bool) {
    self.endpoint = endpoint
    // gRPC needs HTTP/2 and an upgrade needs HTTP/1.1, whatever the service declares.
    let isHTTP2 = (service.isHTTP2 || request.isGRPC) && !request.isUpgrade
    let backend = endpoint.attach(self, isHTTP2: isHTTP2, isFresh: isFresh, on: loop)
    self.backend = backend
    if backend.isReady { backendConnected() }
  }

  private func forgetBody() { (canReplay, body) = (false, nil) }

  private func warn(_ problem: String) {
    guard let service, let address = endpoint?.address else { return }
    loop.warn(
      "a request to {service} failed at {address}, port {port}: {error}",
      metadata: [
        "service": "\(service.name)", "address": "\(address.ipAddress ?? "")", "port": "\(address.port ?? 0)",
        "error": "\(problem)",
      ])
  }
}
