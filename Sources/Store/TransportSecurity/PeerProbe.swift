import NIOCore
import NIOPosix
import NIOSSL
import NIOTLS
import Primitives

/// What a TLS handshake with another member shows. The probe sends no request.
public struct PeerProbe: Sendable {
  /// The address from which this machine calls the member.
  public let source: IPAddress
  /// The hosts in the certificate that the member serves with.
  public let hosts: CertificateHosts

  /// Nil if the member can't be reached, or its certificate isn't trusted.
  public static func run(host: String, port: Int, from source: SocketAddress?, context: TransportSecurityContext) async
    -> PeerProbe?
  {
    let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.any()
    let promise: EventLoopPromise<PeerProbe?> = loop.makePromise()
    var bootstrap: ClientBootstrap = ClientBootstrap(group: loop).connectTimeout(.seconds(2))
    if let source { bootstrap = bootstrap.bind(to: source) }
    // The context ends a handshake that stalls.
    bootstrap.connect(host: host, port: port).whenComplete { result in
      guard case .success(let channel) = result else { return promise.succeed(nil) }
      channel.closeFuture.whenComplete { _ in promise.succeed(nil) }
      do {
        try context.secureDialled(channel, host: host)
        try channel.pipeline.syncOperations.addHandler(Observer(promise))
      } catch {
        channel.close(promise: nil)
      }
    }
    return try? await promise.futureResult.get()
  }

  private final class Observer: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let promise: EventLoopPromise<PeerProbe?>

    init(_ promise: EventLoopPromise<PeerProbe?>) { self.promise = promise }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
      guard case TLSUserEvent.handshakeCompleted = event else { return }
      if let certificate = try? context.pipeline.syncOperations.nioSSL_peerCertificate(),
        let source = IPAddress(context.localAddress)
      {
        promise.succeed(PeerProbe(source: source, hosts: CertificateHosts(certificate)))
      }
      context.close(promise: nil)
    }
  }
}
