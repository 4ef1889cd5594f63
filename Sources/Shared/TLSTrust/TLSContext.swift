import Glibc
import NIOCore
import NIOSSL
import Primitives
import Synchronization

/// Adds TLS to connections, and verifies their peers with a ``TrustStore``.
///
/// Every TLS client of Martlet, and every server that asks for client certificates, goes through this type. Of a
/// configuration, `trustRoots` and `additionalTrustRoots` say whom to trust, and `certificateVerification` says whether
/// certificates and host names are verified.
public final class TLSContext: Sendable {
  /// BoringSSL's defaults, with P-521 and Ed25519, which Go accepts too.
  private static let signatureAlgorithms: [SignatureAlgorithm] = [
    .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384, .rsaPssRsaeSha384,
    .rsaPkcs1Sha384, .ecdsaSecp521R1Sha512, .rsaPssRsaeSha512, .rsaPkcs1Sha512, .ed25519, .rsaPkcs1Sha1,
  ]
  /// In TLS 1.2, the curve of a certificate's key must be among these.
  private static let curves: [NIOTLSCurve] = [.x25519_MLKEM768, .x25519, .secp256r1, .secp384r1, .secp521r1]

  private let epoch: Mutex<SessionEpoch>
  /// Nil if any certificate is accepted.
  private let trust: TrustStore?
  private let verifiesHost: Bool

  /// - Parameter origin: names the configuration's roots in messages, as in "the CAs in ca.crt".
  public init(_ configuration: TLSConfiguration, origin: String = "the trusted CAs") throws(TLSConfigurationError) {
    var configuration: TLSConfiguration = configuration
    configuration.verifySignatureAlgorithms = Self.signatureAlgorithms
    configuration.curves = Self.curves
    verifiesHost = configuration.certificateVerification == .fullVerification
    let first: SessionEpoch
    do {
      trust = configuration.certificateVerification == .none ? nil : try Self.trust(of: configuration, origin: origin)
      // BoringSSL needs the roots only to name them to clients, and swift-nio-ssl would check the host a second time.
      if !configuration.sendCANameList { configuration.trustRoots = .certificates([]) }
      configuration.additionalTrustRoots = []
      if verifiesHost { configuration.certificateVerification = .noHostnameVerification }
      first = try SessionEpoch(configuration)
    } catch {
      throw TLSConfigurationError(
        "the certificate or its key can't be used: \(ConnectionFailureText.plain("\(error)"))"
      )
      .caused(by: error)
    }
    epoch = Mutex(first)
  }

  private static func trust(of configuration: TLSConfiguration, origin: String) throws -> TrustStore {
    func store(_ roots: NIOSSLTrustRoots) throws -> TrustStore {
      switch roots {
      case .default: .system
      case .certificates(let certificates): TrustStore(certificates, origin: origin)
      case .file(let path): TrustStore(try NIOSSLCertificate.fromPEMFile(path), origin: "the CAs in \(path)")
      }
    }
    return try configuration.additionalTrustRoots.reduce(store(configuration.trustRoots ?? .default)) { sum, roots in
      switch roots {
      case .certificates(let certificates): try sum.adding(store(.certificates(certificates)))
      case .file(let path): try sum.adding(store(.file(path)))
      }
    }
  }

  /// The handlers for a connection that is being opened, in the order of the pipeline.
  ///
  /// - Parameter host: the name or address that the server's certificate must cover. A name is also sent by SNI. Nil
  ///   suits only a configuration that verifies no host.
  public func clientHandlers(for host: String?, revoked: RevocationList? = nil) throws -> [any ChannelHandler] {
    let name: String? = host.flatMap {
      IPAddress(host: $0) == nil ? String($0.dropLast($0.hasSuffix(".") ? 1 : 0)) : nil
    }
    let context: NIOSSLContext = epoch.withLock { $0.context }
    let verifier: PeerVerifier = PeerVerifier(
      trust: trust, revoked: revoked, peer: .server(host: verifiesHost ? host ?? "" : nil), epoch: nil)
    guard trust != nil else { return [try NIOSSLClientHandler(context: context, serverHostname: name), verifier] }
    return [
      try NIOSSLClientHandler(context: context, serverHostname: name, customVerificationCallback: verifier.verify),
      verifier,
    ]
  }

  /// The handlers for an accepted connection: the one that encrypts, and the one that must follow it.
  public func serverHandlers(revoked: RevocationList? = nil) throws -> (
    tls: NIOSSLServerHandler, follower: PeerVerifier
  ) {
    let epoch: SessionEpoch = try epoch.withLock { epoch in
      if epoch.hasEnded(at: Int64(time(nil))) { epoch = try SessionEpoch(epoch.context.configuration) }
      return epoch
    }
    let verifier: PeerVerifier = PeerVerifier(trust: trust, revoked: revoked, peer: .client, epoch: epoch)
    guard trust != nil else { return (NIOSSLServerHandler(context: epoch.context), verifier) }
    return (NIOSSLServerHandler(context: epoch.context, customVerificationCallback: verifier.verify), verifier)
  }

  /// Verifies the client of an open connection again, which another context may have accepted.
  ///
  /// - Returns: nil if the client is no longer trusted.
  public func verifyAgain(_ chain: VerifiedChain, now: Int64) -> VerifiedChain? {
    try? trust?.verify(chain.leaf, intermediates: chain.intermediates, as: .client, now: now).get()
  }
}
