import EventLoops
import HTTP2
import Logging
import NIOCore
import NIOPosix
import NIOSSL
import Primitives
import Synchronization

/// A reverse proxy for HTTP/1 and HTTP/2. It knows routes, certificates and sockets, and nothing of Kubernetes.
///
/// Start reading at `Exchange`, which is one request; `ProxyLoop` says how connections are driven.
public final class ProxyServer: Sendable {
  public struct Settings: Sendable {
    public var threads = System.coreCount
    /// Connections beyond these are closed at once.
    public var maxClients = 50_000
    /// How long a backend may take to begin its response.
    public var responseSeconds = 300
    /// How long requests and streams may go on after a handover.
    public var drainSeconds = 600
    /// Clients whose `X-Forwarded-*` headers are believed.
    public var trustedProxies: [CIDR] = []
    /// Peers whose connections must begin with a PROXY protocol header.
    public var proxyProtocolPeers: [CIDR] = []
    /// Whether a request's header is dropped if its name has other characters than letters, digits and `-`.
    public var dropsAmbiguousHeaders: Bool = true
    /// The ``PacketMark`` of connections to backends; nil for none.
    public var backendMark: UInt32?

    public init() {}
  }

  /// A certificate with the chain behind it, and its key.
  public struct Certificate: Sendable {
    fileprivate var override = NIOSSLContextConfigurationOverride()

    public init(chain: [NIOSSLCertificate], key: NIOSSLPrivateKey) {
      override.certificateChain = chain.map { .certificate($0) }
      override.privateKey = .privateKey(key)
    }
  }

  /// By host, as in `RouteChange.Route`.
  private final class Certificates: Sendable {
    let byHost = Mutex<[String: Certificate]>([:])

    func find(_ name: String, orDefault: Bool = true) -> Certificate? {
      let name = name.lowercased()
      let wildcard = "*" + name.drop { $0 != "." }
      return byHost.withLock { $0[name] ?? $0[wildcard] ?? (orDefault ? $0[""] : nil) }
    }
  }

  private let settings: Settings
  private let group: MultiThreadedEventLoopGroup
  private let loops: [NIOLoopBound<ProxyLoop>]
  private let certificates: Certificates
  /// One for the life of the process, so that sessions can be resumed after certificates have changed.
  private let tls: NIOSSLContext
  private let clients = Atomic<Int>(0)

  /// - Parameters:
  ///   - chain: the certificate for names that have no other.
  ///   - key: its key.
  public init(_ settings: Settings, chain: [NIOSSLCertificate], key: NIOSSLPrivateKey, log: Logger) async throws {
    let certificates = Certificates()
    var configuration = TLSConfiguration.makeServerConfiguration(
      certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(key))
    configuration.minimumTLSVersion = .tlsv12
    configuration.cipherSuites = "ECDHE+AESGCM:ECDHE+CHACHA20"
    configuration.applicationProtocols = ["h2", "http/1.1"]
    configuration.trustRoots = .certificates([])
    configuration.shutdownTimeout = .seconds(1)
    configuration.sslContextCallback = { hello, promise in
      promise.succeed(certificates.find(hello.serverHostname ?? "")?.override ?? .noChanges)
    }
    tls = try NIOSSLContext(configuration: configuration)
    let (backendTLS, unread) = (try BackendTLS(), HeldBytes(bound: ProxyLimits.unreadBytes))
    let group = MultiThreadedEventLoopGroup(numberOfThreads: settings.threads)
    var loops: [NIOLoopBound<ProxyLoop>] = []
    for eventLoop in group.makeIterator() {
      let made = eventLoop.submit {
        NIOLoopBound(
          ProxyLoop(on: eventLoop, settings: settings, tls: backendTLS, unread: unread, log: log), eventLoop: eventLoop)
      }
      loops.append(try await made.get())
    }
    self.settings = settings
    self.certificates = certificates
    self.group = group
    self.loops = loops
  }

  /// Returns when new requests go by the changed routes. Those in flight go on.
  public func apply(_ change: RouteChange) async { _ = await onEachLoop { $0.apply(change) } }

  /// For handshakes from now on; nil removes it. The empty host stands for names that have no other certificate.
  public func setCertificate(_ certificate: Certificate?, for host: String) {
    certificates.byHost.withLock { $0[host] = certificate }
  }

  /// Whether a host has a certificate other than the default one.
  public func hasCertificate(for host: String) -> Bool { certificates.find(host, orDefault: false) != nil }

  /// Stops using the endpoints on these nodes, for each backend that has others, and cuts the connections to them.
  public func setLostNodes(_ names: Set<String>) {
    for loop in loops { loop.eventLoop.execute { loop.value.setLostNodes(names) } }
  }

  /// Sends clients to the successor, and returns when all have left, or after `Settings.drainSeconds`.
  public func drain() async { await wait(in: .handingOver, seconds: settings.drainSeconds) }

  /// Closes idle connections, and returns when no request is in flight, or after `ProxyLimits.stopSeconds`.
  public func stop() async { await wait(in: .stopping, seconds: ProxyLimits.stopSeconds) }

  private func wait(in phase: ProxyLoop.Phase, seconds: Int) async {
    _ = await onEachLoop { $0.enter(phase) }
    let end = ContinuousClock.now + .seconds(seconds)
    while ContinuousClock.now < end, await onEachLoop({ $0.hasClients }).contains(true) {
      do { try await Task.sleep(for: .milliseconds(phase == .stopping ? 20 : 200)) } catch { return }
    }
  }

  private func onEachLoop<Result: Sendable>(_ work: @escaping @Sendable (ProxyLoop) -> Result) async -> [Result] {
    var results: [Result] = []
    for future in loops.map({ loop in loop.eventLoop.submit { work(loop.value) } }) {
      if let result = try? await future.get() { results.append(result) }
    }
    return results
  }

  // MARK: Accepting

  /// Serves the clients of a listening socket, which the returned channel then owns.
  func accept(on descriptor: CInt, isTLS: Bool) async throws -> any Channel {
    try await ServerBootstrap(group: group)
      .serverChannelInitializer { channel in
        // Without it the loop would spin while the process is out of descriptors.
        channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(AcceptBackoffHandler()) }
      }
      .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
      .childChannelOption(.socketOption(.so_keepalive), value: 1)
      .childChannelOption(.recvAllocator, value: AdaptiveRecvByteBufferAllocator.proxy)
      .childChannelInitializer { channel in
        channel.eventLoop.makeCompletedFuture { try self.serve(channel, isTLS: isTLS) }
      }
      .withBoundSocket(descriptor).get()
  }

  /// Closes a channel that `accept` returned. It first waits for every event loop, because NIO would drop an accepted
  /// connection that is still being handed to another loop.
  func stopAccepting(on channel: any Channel) async {
    try? await channel.setOption(.autoRead, value: false).get()
    _ = await onEachLoop { _ in }
    try? await channel.close().get()
  }

  private func serve(_ channel: any Channel, isTLS: Bool) throws {
    guard let loop = loops.first(where: { $0.eventLoop === channel.eventLoop })?.value else { return }
    let count = clients.add(1, ordering: .relaxed).newValue
    channel.closeFuture.whenComplete { _ in self.clients.subtract(1, ordering: .relaxed) }
    guard count <= settings.maxClients else {
      loop.warn("refused a client: reached the {count}-connection limit", metadata: ["count": "\(settings.maxClients)"])
      throw ChannelError.ioOnClosedChannel
    }
    let pipeline = channel.pipeline.syncOperations
    let writer = DirectWriter()
    try pipeline.addHandler(writer)
    func addHandlers(for origin: Origin) throws {
      if isTLS {
        let handler: NIOSSLServerHandler = NIOSSLServerHandler(context: tls)
        origin.tls = handler
        try pipeline.addHandler(handler)
      }
      try pipeline.addHandler(HTTP1Client(from: origin, plain: isTLS ? nil : writer, on: loop))
    }
    let proxies = settings.trustedProxies
    let peer = Origin(remote: channel.remoteAddress, local: channel.localAddress, isTLS: isTLS, proxies: proxies)
    guard settings.proxyProtocolPeers.covers(peer.client) else { return try addHandlers(for: peer) }
    let reader = ProxyHeaderReader(on: loop) { header in
      let stated = header.ends.map { Origin(client: $0, local: $1, port: $2, isSecure: isTLS, proxies: proxies) }
      try addHandlers(for: stated ?? peer)
    }
    try pipeline.addHandler(reader)
  }
}
