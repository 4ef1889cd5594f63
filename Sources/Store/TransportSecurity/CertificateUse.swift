import Foundation
import NIOCore
import NIOSSL
import X509

/// The role in which a certificate is presented.
enum CertificateUse: Sendable {
  /// Presented by the side that opens the connection.
  case client
  /// Presented by the side that accepts the connection. `host` is the name or IP address that was dialled.
  case server(host: String?)

  private var usage: ExtendedKeyUsage.Usage {
    switch self {
    case .client: .clientAuth
    case .server: .serverAuth
    }
  }

  /// Why a certificate is unfit for this role, regardless of its issuer; nil if the certificate alone shows no problem.
  func refusal(of certificate: Certificate) -> String? {
    let now = Date()
    if now > certificate.notValidAfter { return "it expired on \(certificate.notValidAfter)" }
    if now < certificate.notValidBefore { return "it is not valid before \(certificate.notValidBefore)" }
    guard let usages = try? certificate.extensions.extendedKeyUsage, !usages.contains(usage), !usages.contains(.any)
    else { return nil }
    return "its extended key usage is \(usages.map { "\($0)" }.joined(separator: ", ")), not \(usage)"
  }
}

/// Verifies peers against a trust file that lists leaf certificates, not only CAs.
///
/// etcd trusts any certificate in the file, regardless of its issuer. BoringSSL only accepts chains that end at a root,
/// so the chain is built here without BoringSSL.
struct ListedCertificates: Sendable {
  private let certificates: Set<Certificate>
  private let store: CertificateStore

  /// Nil if all the certificates are CAs: BoringSSL handles that case itself.
  init?(_ given: [NIOSSLCertificate]) {
    let certificates = given.compactMap { try? CertificateIdentity($0).certificate }
    let isAuthority = certificates.map { certificate in
      if case .isCertificateAuthority? = try? certificate.extensions.basicConstraints { return true }
      // Old CA certificates lack the basic constraint that marks a CA.
      return certificate.issuer == certificate.subject
    }
    guard isAuthority.contains(false) else { return nil }
    self.certificates = Set(certificates)
    store = CertificateStore(certificates)
  }

  /// Verifies the chain that the peer presented, and completes `promise` with the result.
  func verify(
    _ chain: [NIOSSLCertificate], for use: CertificateUse, _ promise: EventLoopPromise<NIOSSLVerificationResult>
  ) {
    let shown = chain.compactMap { try? CertificateIdentity($0).certificate }
    guard let own = shown.first, shown.count == chain.count, use.refusal(of: own) == nil, Self.isFor(own, use) else {
      return promise.succeed(.failed)
    }
    if certificates.contains(own) { return promise.succeed(.certificateVerified) }
    let store = store
    promise.completeWithTask {
      var verifier = Verifier(rootCertificates: store) { RFC5280Policy() }
      let result = await verifier.validate(leaf: own, intermediates: CertificateStore(shown.dropFirst()))
      if case .validCertificate = result { return .certificateVerified }
      return .failed
    }
  }

  private static func isFor(_ certificate: Certificate, _ use: CertificateUse) -> Bool {
    guard case .server(let host?) = use else { return true }
    return CertificateIdentity(certificate).isValid(for: host)
  }
}
