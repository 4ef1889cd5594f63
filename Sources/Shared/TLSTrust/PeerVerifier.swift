import Glibc
import NIOCore
import NIOSSL
import NIOTLS

/// Verifies one peer, and passes the reason for a refusal down the pipeline, which swift-nio-ssl would drop. It leaves
/// the pipeline once the handshake has succeeded.
public final class PeerVerifier: ChannelInboundHandler, RemovableChannelHandler {
  public typealias InboundIn = ByteBuffer

  private let trust: TrustStore?
  private let peer: TrustStore.Role
  /// Nil in a client, which never resumes a session.
  private let epoch: SessionEpoch?
  private var result: Result<VerifiedChain, CertificateRefusal>?

  init(trust: TrustStore?, revoked: RevocationList?, peer: TrustStore.Role, epoch: SessionEpoch?) {
    var trust: TrustStore? = trust
    trust?.revoked = revoked
    (self.trust, self.peer, self.epoch) = (trust, peer, epoch)
  }

  /// The peer's certificates, once the handshake has completed; nil if none were verified.
  public var chain: VerifiedChain? { try? result?.get() }

  private var refusal: CertificateRefusal? { if case .failure(let refusal) = result { refusal } else { nil } }

  func verify(_ certificates: [NIOSSLCertificate], _ promise: EventLoopPromise<NIOSSLVerificationResult>) {
    result = trust?.verify(certificates, as: peer, now: Int64(time(nil)))
    promise.succeed(refusal == nil ? .certificateVerified : .failed)
  }

  public func errorCaught(context: ChannelHandlerContext, error: any Error) {
    context.fireErrorCaught(refusal ?? error)
  }

  /// A resumed session is refused after its handshake, when TLS already delivers requests.
  public func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    if refusal == nil { context.fireChannelRead(data) }
  }

  public func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    guard case .handshakeCompleted? = event as? TLSUserEvent else {
      return context.fireUserInboundEventTriggered(event)
    }
    if result == nil { verifyResumedSession(context) }
    if let refusal {
      context.fireErrorCaught(refusal)
      return context.close(promise: nil)
    }
    if let chain { epoch?.remember(chain) }
    context.fireUserInboundEventTriggered(event)
    context.pipeline.syncOperations.removeHandler(self, promise: nil)
  }

  private func verifyResumedSession(_ context: ChannelHandlerContext) {
    guard let trust, let epoch, let certificate = try? context.pipeline.syncOperations.nioSSL_peerCertificate()
    else { return }
    let leaf: [UInt8] = (try? certificate.toDERBytes()) ?? []
    result = trust.verify(leaf, intermediates: epoch.intermediates(of: leaf), as: peer, now: Int64(time(nil)))
  }
}
