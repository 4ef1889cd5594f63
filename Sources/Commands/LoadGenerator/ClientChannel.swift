import HTTP2
import NIOCore
import NIOPosix
import NIOSSL
import TLSTrust

/// How the generator reaches a server: cleartext, or TLS with the authorities given.
struct ClientChannel: Sendable {
  enum Pattern {
    /// All requests that are ready leave in one write.
    case joined
    /// Writes and PINGs are those of Go's client.
    case go
    /// Each request also takes the CPU time that it takes in Go's client.
    case goWithItsCPUTime
  }

  let endpoint: Endpoint
  let pattern: Pattern
  /// What a store with users gave for a login.
  let token: String?
  private let security: TLSContext?

  init(endpoint: Endpoint, security: TLSContext? = nil, pattern: Pattern = .joined, token: String? = nil) {
    self.token = token
    self.pattern = pattern
    self.endpoint = endpoint
    self.security = security
  }

  /// A channel to each endpoint.
  ///
  /// - Throws: what is wrong with the file of authorities.
  static func all(_ options: RunOptions) throws -> [ClientChannel] {
    var security: TLSContext?
    if let path = options.authorities {
      var configuration = TLSConfiguration.client()
      configuration.trustRoots = .file(path)
      if let certificate = options.cert, let key = options.key {
        configuration.certificateChain = try NIOSSLCertificate.fromPEMFile(certificate).map { .certificate($0) }
        configuration.privateKey = .privateKey(try NIOSSLPrivateKey(file: key, format: .pem))
      }
      // Servers that speak both versions of HTTP choose by it.
      configuration.applicationProtocols = ["h2"]
      security = try TLSContext(configuration)
    }
    return options.endpoints.map {
      ClientChannel(endpoint: $0, security: security, pattern: options.likeGo ? .goWithItsCPUTime : .joined)
    }
  }

  var scheme: String { security == nil ? "http" : "https" }

  /// Opens a connection on `eventLoop` that tells `delegate` of its life.
  func open(
    on eventLoop: any EventLoop, delegate: any HTTP2Delegate & Sendable
  ) -> EventLoopFuture<Void> {
    ClientBootstrap(group: eventLoop)
      .channelOption(ChannelOptions.tcpOption(.tcp_nodelay), value: 1)
      .channelOption(
        ChannelOptions.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: 64 << 10)
      )
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          let pipeline = channel.pipeline.syncOperations
          if let security { try pipeline.addHandlers(security.clientHandlers(for: endpoint.host)) }
          try pipeline.addHandler(
            HTTP2Handler(connection: HTTP2Connection(role: .client), delegate: delegate))
        }
      }
      .connect(host: endpoint.host, port: endpoint.port)
      .map { _ in }
  }

  /// The request headers of a call to the gRPC method at `path`.
  func head(_ path: String) -> HeaderTemplate {
    let fields: [HeaderField] = [
      HeaderField(":method", "POST"), HeaderField(":scheme", scheme), HeaderField(":path", path),
      HeaderField(":authority", endpoint.authority),
      HeaderField("content-type", "application/grpc"), HeaderField("te", "trailers"),
      HeaderField("user-agent", "martlet-bench"),
    ]
    return HeaderTemplate(fields + (token.map { [HeaderField("token", $0)] } ?? []))
  }
}
