import Glibc
import HTTP2
import Logging
import MVCC
import NIOCore
import NIOHTTP1
import PooledLoops
import Primitives
import Replica
import Synchronization
import TransportSecurity

/// The client port: etcd's gRPC services and, on the same port, its HTTP endpoints.
///
///     TCP (TLS, if any) ─▶ PrefaceDetector ─┬─▶ HTTP2Handler ─▶ GRPCServerConnection ─▶ ServerLoop
///                                           │                    └─▶ HTTP2Endpoints ─┐
///                                           └─▶ HTTP/1.1 codec ─▶ HTTP1Endpoints ────┴─▶ Endpoints
///
/// A `ClientSocket` takes the detector's place, and counts the connection's buffers.
/// `Endpoints` are what is asked for without gRPC: health, metrics, and the JSON gateway to the same `ServerLoop`.
///
/// Each event loop has one `ServerLoop`, which knows all connections of that loop and nothing of the
/// others. A connection stays on the loop that accepted it.
///
/// Made with a replica, it does nothing until `listen`; `shutdown` lets calls in flight end.
public final class EtcdListener: Sendable {
  public let settings: EtcdServerSettings
  private let front: any ReplicaFront
  private let eventLoops: [PooledLoop]
  private let loops: [ObjectIdentifier: NIOLoopBound<ServerLoop>]
  private let channels: Mutex<Channels>
  private let logger: Logger
  private let passwords: PasswordWorker
  private let connectionLog: ConnectionLog
  let memory: ClientMemory
  let gate: ServingGate

  private struct Channels {
    var listeners: [PooledListener] = []
    var connections: [ObjectIdentifier: any Channel] = [:]
    /// How many of the connections are guests'.
    var guests: Int = 0
    var isShutDown = false
  }

  /// A server for `front` whose connections are spread over `eventLoops`, which must outlive it.
  ///
  /// - Parameter isServing: whether clients are let in at once, or with ``serve()``.
  public init(
    front: any ReplicaFront, settings: EtcdServerSettings = EtcdServerSettings(),
    eventLoops: [PooledLoop], logger: Logger, isServing: Bool = true
  ) async throws {
    gate = ServingGate(isOpen: isServing, on: eventLoops[0])
    self.front = front
    self.settings = settings
    self.eventLoops = eventLoops
    self.logger = logger
    connectionLog = ConnectionLog(logger)
    channels = Mutex(Channels())
    var loops: [ObjectIdentifier: NIOLoopBound<ServerLoop>] = [:]
    let passwords = PasswordWorker(threads: settings.passwordThreads)
    self.passwords = passwords
    let memory = ClientMemory(limit: settings.clientBufferBytes, eventLoops: eventLoops.count)
    self.memory = memory
    for eventLoop in eventLoops {
      let bound = eventLoop.submit {
        NIOLoopBound(
          ServerLoop(
            eventLoop: eventLoop, front: front, settings: settings, passwords: passwords, memory: memory),
          eventLoop: eventLoop)
      }
      loops[ObjectIdentifier(eventLoop)] = try await bound.get()
    }
    self.loops = loops
  }

  /// What is served on an address.
  public enum Service: Sendable {
    /// gRPC and plain HTTP.
    case everything
    case grpc
    /// The JSON gateway, health checks and metrics.
    case http
    /// Health checks and metrics, and nothing of the data.
    case metrics

    var hasGRPC: Bool { self == .everything || self == .grpc }
    var hasHTTP: Bool { self != .grpc }
  }

  public enum Address: Sendable {
    /// `port` 0 lets the system choose.
    case tcp(host: String, port: Int)
    /// A socket file; one that is left over from before is replaced.
    case unix(path: String)
  }

  /// Starts to accept connections.
  ///
  /// - Parameters:
  ///   - isTrusted: asked before a connection is read; if not, it is a guest's (`GuestPolicy`). Nil trusts all.
  ///   - configure: adds handlers such as TLS to the pipeline of each new connection, before all others.
  /// - Returns: the address bound.
  @discardableResult
  public func listen(
    on address: Address, serving service: Service = .everything,
    configure: (@Sendable (any Channel) throws -> Void)? = nil,
    isTrusted: (@Sendable (any Channel) -> EventLoopFuture<Bool>)? = nil
  ) async throws -> SocketAddress {
    passwords.start()
    let local: SocketAddress =
      switch address {
      case .tcp(let host, let port): try .makeAddressResolvingHost(host, port: port)
      case .unix(let path): try SocketAddress(unixDomainSocketPath: path)
      }
    // One turn of the loop should take all that a burst of requests left in the socket. A channel keeps its buffer, so
    // idle ones should have small buffers.
    let sizes: AdaptiveRecvByteBufferAllocator = .init(minimum: 1_024, initial: 2_048, maximum: 262_144)
    let listener: PooledListener = try await PooledListener(on: local, loops: eventLoops, reading: sizes) { channel in
      channel.eventLoop.makeCompletedFuture {
        try self.register(channel)
      }.flatMap {
        isTrusted?(channel) ?? channel.eventLoop.makeSucceededFuture(true)
      }.flatMapThrowing { isTrusted in
        if !isTrusted { try self.registerGuest(channel) }
        try self.setOptions(of: channel)
        try configure?(channel)
        try self.prepare(channel, service, isGuest: !isTrusted, usesTLS: configure != nil)
      }
    }
    channels.withLock { $0.listeners.append(listener) }
    let bound: SocketAddress = listener.address
    logger.info(
      service == .metrics ? "serving metrics" : "serving clients",
      metadata: ["address": .stringConvertible(bound)])
    return bound
  }

  /// Lets in the clients that wait, and all that come.
  public func serve() { gate.open() }

  /// Starts to accept connections of all kinds on a TCP port.
  public func listen(host: String, port: Int) async throws -> SocketAddress {
    try await listen(on: .tcp(host: host, port: port))
  }

  private static let lastAnswers: TimeAmount = .milliseconds(250)

  /// Accepts no more, ends streams, lets calls in flight end for a while (`HTTP2Limits.drainTimeout`), closes
  /// the rest.
  ///
  /// - Parameter hasFailed: whether the replica has stopped. It answers no more calls, so their connections close as
  ///   soon as its last answers are out, and the clients go to another member.
  public func shutdown(hasFailed: Bool = false) async {
    let channels = channels.withLock { channels in
      channels.isShutDown = true
      return channels
    }
    for listener in channels.listeners { await listener.close() }
    gate.shut()
    for bound in loops.values {
      try? await bound.eventLoop.submit { bound.value.endStreams() }.get()
    }
    for connection in channels.connections.values {
      connection.eventLoop.execute { Self.drain(connection) }
      if hasFailed { connection.eventLoop.scheduleTask(in: Self.lastAnswers) { connection.close(promise: nil) } }
    }
    for connection in channels.connections.values { try? await connection.closeFuture.get() }
    for bound in loops.values {
      try? await bound.eventLoop.submit {
        bound.value.stop()
        bound.value.sink.detach()
      }.get()
    }
    passwords.stop()
  }

  private static func drain(_ connection: any Channel) {
    let pipeline = connection.pipeline.syncOperations
    if let handler = try? pipeline.handler(type: HTTP2Handler.self) {
      handler.drain()
    } else if let handler = try? pipeline.handler(type: HTTP1Endpoints.self), handler.endWithAnswer() {
      let timeout = TimeAmount.nanoseconds(Int64(HTTP2Limits().drainTimeout.wholeNanoseconds))
      connection.eventLoop.scheduleTask(in: timeout) { connection.close(promise: nil) }
    } else {
      connection.close(promise: nil)
    }
  }

  /// What all loops have counted.
  func collectMetrics() -> EventLoopFuture<LoopMetrics> {
    let parts = loops.values.map { bound in
      bound.eventLoop.submit { bound.value.currentMetrics() }
    }
    return EventLoopFuture.whenAllSucceed(parts, on: eventLoops[0]).map { parts in
      var sum = LoopMetrics()
      for part in parts { sum.add(part) }
      sum.clientBufferBytes = self.memory.held.count
      return sum
    }
  }

  // MARK: Connections

  private func register(_ channel: any Channel) throws {
    let key = ObjectIdentifier(channel)
    let isUnwanted = channels.withLock { channels in
      channels.connections[key] = channel
      return channels.isShutDown || channels.connections.count > settings.maximumConnections
    }
    channel.closeFuture.whenComplete { _ in
      self.channels.withLock { $0.connections[key] = nil }
    }
    if isUnwanted { throw ChannelError.ioOnClosedChannel }
  }

  private func registerGuest(_ channel: any Channel) throws {
    let guests = channels.withLock { channels in
      channels.guests += 1
      return channels.guests
    }
    channel.closeFuture.whenComplete { _ in self.channels.withLock { $0.guests -= 1 } }
    let reserved = settings.maximumConnections / EtcdServerLimits.reservedConnectionsDivisor
    if guests > settings.maximumConnections - reserved { throw ChannelError.ioOnClosedChannel }
  }

  private func setOptions(of channel: PooledChannel) throws {
    let options: (any NIOSynchronousChannelOptions)? = channel.syncOptions
    try options?.setOption(.writeBufferWaterMark, value: .init(low: 256 << 10, high: 1 << 20))
    guard channel.localAddress?.port != nil else { return }
    // Clients of HTTP/1.1 can't be pinged, and one that watches may be silent as long as it likes.
    try options?.setOption(.socketOption(.so_keepalive), value: 1)
    try options?.setOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPIDLE)), value: 120)
    // Some sandboxes' kernels lack this option.
    try? options?.setOption(
      .tcpOption(NIOBSDSocket.Option(rawValue: TCP_NOTSENT_LOWAT)), value: .init(clamping: memory.unsentKernelBytes))
  }

  private func prepare(_ channel: any Channel, _ service: Service, isGuest: Bool, usesTLS: Bool) throws {
    // Whoever connects and says nothing would otherwise hold a descriptor for good.
    let timeout = channel.eventLoop.scheduleTask(
      in: .nanoseconds(Int64(EtcdServerLimits.firstBytesTimeout.wholeNanoseconds))
    ) {
      self.connectionLog.ended(
        channel.remoteAddress,
        "no handshake (TLS, HTTP/2 or HTTP/1.1) completed within \(EtcdServerLimits.firstBytesTimeout)")
      channel.close(promise: nil)
    }
    channel.closeFuture.whenComplete { _ in timeout.cancel() }
    let detector = PrefaceDetector { [gate] detected in
      timeout.cancel()
      return detected == .http2 && service.hasGRPC ? gate.opening : nil
    } install: { channel, detected in
      let (loop, peer) = (try self.loop(of: channel), channel.remoteAddress)
      loop.start()
      let socket = ClientSocket(pacer: loop.pacer, usesTLS: usesTLS) { self.connectionLog.ended(peer, $0) }
      try channel.pipeline.syncOperations.addHandler(socket)
      // A port may serve both schemes, and only its connections with TLS have an identity.
      let isSecured = usesTLS && (try? channel.pipeline.syncOperations.handler(type: ConnectionIdentity.self)) != nil
      let endpoints = Endpoints(
        server: self, front: self.front, loop: loop, isForMetrics: service == .metrics, isGuest: isGuest,
        isPlainTCP: !isSecured && channel.localAddress?.port != nil, socket: socket)
      switch detected {
      case .http2:
        socket.channel = channel as? PooledChannel
        try self.installHTTP2(channel, service, endpoints, usesTLS: usesTLS)
      case .http1 where service.hasHTTP: try self.installHTTP1(channel, endpoints)
      case .http1: channel.close(promise: nil)
      }
    }
    try channel.pipeline.syncOperations.addHandler(detector)
  }

  private func loop(of channel: any Channel) throws -> ServerLoop {
    guard let bound = loops[ObjectIdentifier(channel.eventLoop)] else {
      throw ChannelError.inappropriateOperationForState
    }
    return bound.value
  }

  private func installHTTP2(_ channel: any Channel, _ service: Service, _ endpoints: Endpoints, usesTLS: Bool) throws {
    let handler =
      service.hasGRPC
      ? makeGRPCHandler(channel, service, endpoints, usesTLS: usesTLS)
      : endpoints.loop.makeHandler(HTTP2Endpoints(endpoints))
    handler.held = memory.held
    endpoints.socket?.http2 = handler
    try channel.pipeline.syncOperations.addHandler(handler)
  }

  private func makeGRPCHandler(
    _ channel: any Channel, _ service: Service, _ endpoints: Endpoints, usesTLS: Bool
  ) -> HTTP2Handler {
    let loop = endpoints.loop
    loop.responder.metrics.connections += 1
    let bound = NIOLoopBound(loop, eventLoop: channel.eventLoop)
    channel.closeFuture.whenComplete { _ in bound.value.responder.metrics.connections -= 1 }
    // Where gRPC and HTTP share a TLS port, etcd serves both with Go's HTTP server, which takes PINGs at any rate.
    let limitsPings: Bool = !(usesTLS && service.hasHTTP)
    let (connection, handler) = loop.makeConnection(isGuest: endpoints.isGuest, limitsPings: limitsPings)
    connection.socket = endpoints.socket
    if service.hasHTTP { connection.plainHTTP = HTTP2Endpoints(endpoints) }
    let peer = channel.remoteAddress
    connection.onFailure = { [connectionLog] in connectionLog.ended(peer, "\($0)") }
    let identity = try? channel.pipeline.syncOperations.handler(type: ConnectionIdentity.self)
    // No user has a longer name, and commands could not carry it.
    if let name = identity?.commonName, name.utf8.count <= Limits.maximumUserNameBytes {
      connection.peerName = Array(name.utf8)
    }
    if let identity { channel.pipeline.syncOperations.removeHandler(identity, promise: nil) }
    return handler
  }

  private func installHTTP1(_ channel: any Channel, _ endpoints: Endpoints) throws {
    let handler = HTTP1Endpoints(
      endpoints, timeout: .nanoseconds(Int64(settings.httpRequestTimeout.wholeNanoseconds)))
    let bound = NIOLoopBound(handler, eventLoop: channel.eventLoop)
    let upgrade: NIOHTTPServerUpgradeConfiguration = (
      upgraders: endpoints.servesGateway ? [endpoints.makeWebSocketUpgrader(on: channel.eventLoop)] : [],
      completionHandler: { $0.pipeline.syncOperations.removeHandler(bound.value, promise: nil) }
    )
    try channel.pipeline.syncOperations.configureHTTPServerPipeline(
      withServerUpgrade: upgrade, withErrorHandling: true)
    try channel.pipeline.syncOperations.addHandler(handler)
  }
}
