import EventLoops
import Glibc
import NIOCore
import NIOPosix
import NIOSSL
import TLSTrust

/// TLS towards backends. Their certificates are not checked: pods have none for their addresses.
struct BackendTLS: Sendable {
  let http1: TLSContext
  let http2: TLSContext

  init() throws {
    var configuration = TLSConfiguration.client(verifies: false, protocols: ["http/1.1"])
    // Old applications in pods may speak nothing newer, and these connections stay inside of the cluster.
    configuration.minimumTLSVersion = .tlsv1
    configuration.shutdownTimeout = .seconds(1)
    http1 = try TLSContext(configuration)
    configuration.applicationProtocols = ["h2"]
    http2 = try TLSContext(configuration)
  }
}

extension ProxyLoop {
  /// Connects on this event loop, and puts `handler` on the connection.
  func dial(
    _ endpoint: Endpoint, handler: any ChannelHandler, isHTTP2: Bool, seconds: Int?,
    failed: @escaping (BackendFailure) -> Void
  ) {
    let tls = endpoint.isTLS ? (isHTTP2 ? backendTLS.http2 : backendTLS.http1) : nil
    let handler = NIOLoopBound(handler, eventLoop: eventLoop)
    ClientBootstrap(group: eventLoop)
      .connectTimeout(.seconds(Int64(seconds ?? ProxyLimits.connectSeconds)))
      // `HTTP1Backend` looks at the socket when the peer's FIN comes.
      .channelOption(.allowRemoteHalfClosure, value: !isHTTP2)
      .channelOption(.recvAllocator, value: AdaptiveRecvByteBufferAllocator.proxy)
      // A machine that is lost after it took a request is noticed within 11 seconds.
      .channelOption(.socketOption(.so_keepalive), value: 1)
      .channelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPIDLE)), value: 5)
      .channelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPINTVL)), value: 2)
      .channelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPCNT)), value: 3)
      .channelInitializer { [mark = settings.backendMark] channel in
        channel.eventLoop.makeCompletedFuture {
          if let mark { PacketMark.set(mark, on: channel) }
          let pipeline = channel.pipeline.syncOperations
          try pipeline.addHandler(DirectWriter())
          if let tls { try pipeline.addHandlers(tls.clientHandlers(for: nil)) }
          try pipeline.addHandler(handler.value)
        }
      }
      .connect(to: endpoint.address).assumeIsolated().whenFailure { error in
        if case ChannelError.connectTimeout = error { failed(.connectTimedOut) } else { failed(.refused("\(error)")) }
      }
  }
}

extension AdaptiveRecvByteBufferAllocator {
  /// Never so small that an ordinary head takes two reads.
  static var proxy: Self { Self(minimum: 2 << 10, initial: 4 << 10, maximum: 64 << 10) }
}

extension BackendFailure {
  /// The failure of a connection that ended while it was in use, with or without an error.
  init(_ error: (any Error)?, wasReused: Bool) {
    let code = (error as? IOError)?.errnoCode
    self = code == ETIMEDOUT || code == EHOSTUNREACH ? .silent : .closed(wasReused: wasReused)
  }
}

extension Channel {
  /// Whether sent data has been retransmitted without an acknowledgement for `seconds`. TCP_USER_TIMEOUT isn't used,
  /// because it would also end connections to a backend that merely doesn't read.
  func isPeerSilent(for seconds: Int) -> Bool {
    guard let info = tcpInfo else { return false }
    return info.tcpi_unacked > 0 && info.tcpi_retransmits >= 3
      && info.tcpi_last_ack_recv >= seconds * 1_000
  }

  /// Makes closing the socket send a reset. Otherwise the kernel would still deliver an abandoned request once the
  /// backend's node is reachable again.
  func dropUnsentAtClose() { _ = (self as? any SocketOptionProvider)?.setSoLinger(linger(l_onoff: 1, l_linger: 0)) }

  /// Whether the peer closed before it had received all the data that we sent. Valid after the peer's FIN: a FIN
  /// acknowledges all data received before it, and later data is answered with a reset.
  var didPeerCloseFirst: Bool {
    guard let info = tcpInfo else { return false }
    return info.tcpi_unacked > 0 || info.tcpi_state == TCP_CLOSE
  }

  /// On the channel's own event loop the answer comes at once.
  private var tcpInfo: tcp_info? {
    var info: tcp_info?
    (self as? any SocketOptionProvider)?.getTCPInfo().assumeIsolated().whenSuccess { info = $0 }
    return info
  }
}
