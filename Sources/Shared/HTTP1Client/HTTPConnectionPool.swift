import EventLoops
import Glibc
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import Synchronization
import TLSTrust

/// A client of one HTTP/1.1 server, over TLS or in the clear.
///
/// One connection carries one exchange at a time; a finished one is used again. Watches and followed
/// logs hold theirs for as long as they last.
public final class HTTPConnectionPool: Sendable {
  public struct Settings: Sendable {
    public var host: String
    public var port: Int
    /// Nil for cleartext.
    public var tls: TLSConfiguration?
    /// The name to verify in the server's certificate and to ask for by SNI; nil for `host`.
    public var serverName: String?
    /// Nil to connect to the server itself.
    public var proxy: HTTPProxy?
    /// Those of the server, or of the proxy, where the caller has looked them up.
    public var addresses: [SocketAddress] = []
    public var connectTimeout = TimeAmount.seconds(5)
    /// How long a response's body may bring nothing; nil for no limit.
    public var bodyTimeout: TimeAmount?
    /// Idle connections kept for the next requests: more than a component has requests under way, as making one
    /// costs a handshake.
    public var idleConnections = 32
    /// Makes a handler that sees each connection's HTTP messages, and may carry them by another protocol. Its argument
    /// is the first handler of HTTP/1, before which that protocol's handlers belong.
    package var adapter: (@Sendable (_ http1: any ChannelHandler) -> any ChannelHandler)?

    public init(host: String, port: Int, tls: TLSConfiguration?) {
      self.host = host
      self.port = port
      self.tls = tls
    }
  }

  private struct Connection: Sendable {
    let channel: any Channel
    let loop: any EventLoop
    let handler: NIOLoopBound<HTTPExchangeHandler>
  }

  public let settings: Settings
  /// Host and port of the server, as a URL has them.
  private let authority: String
  private let group: any EventLoopGroup
  private let tlsContext: TLSContext?
  /// For a proxy that is itself reached over TLS.
  private let proxyContext: TLSContext?
  private let idle = Mutex<[Connection]>([])
  /// All connections, idle or not.
  private let open = Mutex<[ObjectIdentifier: any Channel]>([:])
  /// Numbers exchanges, so that a late cancellation can't hit the next exchange of its connection.
  private let exchanges = Atomic<UInt64>(0)

  /// - Throws: if the TLS configuration names certificates or keys that can't be used.
  public init(
    settings: Settings, group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton
  ) throws {
    self.settings = settings
    self.group = group
    authority = "\(settings.host.contains(":") ? "[\(settings.host)]" : settings.host):\(settings.port)"
    tlsContext = try settings.tls.map { try TLSContext($0) }
    proxyContext = settings.proxy?.address.isSecure == true ? try TLSContext(.client()) : nil
  }

  /// Sends a request and returns when the response's head has come.
  ///
  /// A request that failed on a connection that had been idle is sent once more on a fresh one, if it may
  /// be repeated: servers close idle connections at any time.
  ///
  /// - Parameters:
  ///   - headTimeout: how long to wait for the head, in all.
  ///   - isRepeatable: whether sending it twice does no harm.
  public func send(
    _ request: OutgoingRequest, headTimeout: TimeAmount = .seconds(60), isRepeatable: Bool
  ) async throws -> IncomingResponse {
    if let connection = takeIdle() {
      do {
        return try await exchange(request, on: connection, headTimeout)
      } catch let error as HTTPClientError
        where error.code == .notSent || error.code == .connectionLost && isRepeatable
      {
        try Task.checkCancellation()
      } catch let error as HTTPClientError where error.code == .timedOut {
        // Behind a load balancer the idle connections may lead to the same hung server, and new ones to another.
        close()
        throw error
      }
    }
    do {
      return try await exchange(request, on: try await connect(), headTimeout)
    } catch let error as HTTPClientError where error.code == .notSent {
      throw HTTPClientError(.cannotConnect, "cannot connect to \(authority): \(error)", cause: error.cause)
    }
  }

  /// Whether any exchange is under way.
  public var isBusy: Bool {
    open.withLock { $0.count } > idle.withLock { $0.count(where: \.channel.isActive) }
  }

  /// Closes the idle connections.
  public func close() {
    let connections = idle.withLock { connections in
      defer { connections = [] }
      return connections
    }
    for connection in connections { connection.channel.close(promise: nil) }
  }

  /// Closes all connections: exchanges under way fail as if the server had closed them.
  public func cut() {
    close()
    for channel in open.withLock({ Array($0.values) }) {
      // An error ends the exchange at once. A close would wait for TLS's closing alert, which a hung server doesn't send.
      channel.pipeline.fireErrorCaught(HTTPClientError(.connectionLost, "the client disconnected from the server"))
    }
  }

  /// Closes the idle connections now, and those in use after `delay`.
  public func cut(after delay: TimeAmount) {
    close()
    for channel in open.withLock({ Array($0.values) }) {
      channel.eventLoop.scheduleTask(in: delay) { channel.close(promise: nil) }
    }
  }

  private func takeIdle() -> Connection? {
    idle.withLock { connections in
      while !connections.isEmpty {
        // One of the caller's own event loop needs no other thread.
        let own = connections.lastIndex { $0.loop.inEventLoop }
        let connection = connections.remove(at: own ?? connections.count - 1)
        if connection.channel.isActive { return connection }
      }
      return nil
    }
  }

  private func giveBack(_ connection: Connection) {
    let isKept = idle.withLock { connections in
      guard connections.count < settings.idleConnections else { return false }
      connections.append(connection)
      return true
    }
    if !isKept { connection.channel.close(promise: nil) }
  }

  private func note(_ channel: any Channel) {
    let id = ObjectIdentifier(channel)
    open.withLock { $0[id] = channel }
    channel.closeFuture.whenComplete { [weak self] _ in
      _ = self?.open.withLock { $0.removeValue(forKey: id) }
    }
  }

  private func exchange(
    _ request: OutgoingRequest, on connection: Connection, _ headTimeout: TimeAmount
  ) async throws -> IncomingResponse {
    var headers = HTTPHeaders()
    headers.reserveCapacity(request.headers.count + 2)
    // A probe may name another host than the one it connects to.
    if !request.headers.contains(where: { $0.name.utf8.count == 4 && $0.name.lowercased() == "host" }) {
      headers.add(name: "host", value: authority)
    }
    for (name, value) in request.headers { headers.add(name: name, value: value) }
    if request.stream != nil {
      if !headers.contains(name: "content-length") { headers.replaceOrAdd(name: "transfer-encoding", value: "chunked") }
    } else if !request.body.isEmpty || ["POST", "PUT", "PATCH"].contains(request.method) {
      headers.replaceOrAdd(name: "content-length", value: "\(request.body.count)")
    }
    var target = request.target
    if let proxy = settings.proxy, !proxy.isSOCKS, tlsContext == nil {
      target = "http://\(headers.first(name: "host") ?? authority)\(target)"
      if let authorization = proxy.authorization { headers.add(name: "proxy-authorization", value: authorization) }
    }
    let head = HTTPRequestHead(
      version: .http1_1, method: HTTPMethod(rawValue: request.method), uri: target, headers: headers)
    let loop = connection.loop
    let number = exchanges.wrappingAdd(1, ordering: .relaxed).newValue
    return try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        let start: @Sendable () -> Void = {
          connection.handler.value.start(
            number, head, body: request.body, stream: request.stream, timeout: headTimeout, continuation)
        }
        // An early cancellation is queued on the loop already, and must come first.
        if Task.isCancelled { loop.execute(start) } else { loop.enter(start) }
      }
    } onCancel: {
      loop.execute { connection.handler.value.cancel(number, CancellationError()) }
    }
  }

  private func connect() async throws -> Connection {
    let (host, port) = settings.proxy.map { ($0.address.host, $0.address.port) } ?? (settings.host, settings.port)
    let loop = group.next()
    do {
      // A watch may be silent for minutes, so TCP itself must notice that the server's machine is gone.
      let connection = try await ClientBootstrap(group: loop)
        .trying(settings.addresses, on: loop)
        .connectTimeout(settings.connectTimeout)
        .channelOption(.tcpOption(.tcp_nodelay), value: 1)
        .channelOption(.socketOption(.so_keepalive), value: 1)
        .channelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPIDLE)), value: 15)
        .channelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPINTVL)), value: 5)
        .channelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPCNT)), value: 3)
        .channelOption(.autoRead, value: false)
        .connect(host: host, port: port) { channel in
          channel.eventLoop.makeCompletedFuture { try self.prepare(channel) }
        }
      note(connection.channel)
      return connection
    } catch {
      let reason: String = ConnectionFailureText.describe(error)
      throw HTTPClientError(.cannotConnect, "cannot connect to \(host):\(port): \(reason)", cause: error)
    }
  }

  /// Adds all handlers before the channel connects, so that the last one hears why a handshake failed.
  private func prepare(_ channel: any Channel) throws -> Connection {
    let pipeline = channel.pipeline.syncOperations
    if let proxy = settings.proxy {
      if let proxyContext { try pipeline.addHandlers(proxyContext.clientHandlers(for: proxy.address.host)) }
      if proxy.isSOCKS {
        try pipeline.addHandler(SOCKSTunnelHandler(host: settings.host, port: settings.port, login: proxy.login))
      } else if tlsContext != nil {
        try pipeline.addHandler(ProxyTunnelHandler(to: authority, authorization: proxy.authorization))
      }
    }
    if let tlsContext {
      try pipeline.addHandlers(tlsContext.clientHandlers(for: settings.serverName ?? settings.host))
      try pipeline.addHandler(WriteCoalescer())
    }
    let lineEndings: LineEndingHandler = LineEndingHandler()
    try pipeline.addHandler(lineEndings)
    try pipeline.addHTTPClientHandlers()
    if let adapter = settings.adapter { try pipeline.addHandler(adapter(lineEndings)) }
    let box = ConnectionBox()
    let handler = HTTPExchangeHandler(channel: channel) { [weak self] in
      guard let self, let connection = box.connection else { return channel.close(promise: nil) }
      self.giveBack(connection)
    }
    if let timeout = settings.bodyTimeout { handler.silence = (timeout, { [weak self] in self?.close() }) }
    let loop = channel.eventLoop
    let connection = Connection(channel: channel, loop: loop, handler: NIOLoopBound(handler, eventLoop: loop))
    try pipeline.addHandler(handler)
    box.connection = connection
    return connection
  }

  private final class ConnectionBox {
    var connection: Connection?
  }
}
