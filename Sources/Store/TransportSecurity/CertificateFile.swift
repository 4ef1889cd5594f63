import NIOSSL
import Primitives
import SwiftASN1
import TLSTrust
import X509

/// A server's chain or a list of CAs, for predicting what clients will make of it. It authenticates nobody.
public struct CertificateFile: Equatable {
  /// Never empty. A chain begins with the server's own.
  private let certificates: [Certificate]
  /// The same certificates, in the form that a ``TrustStore`` takes.
  private let chain: [NIOSSLCertificate]

  public init(_ path: String) throws {
    chain = try TLSFile.certificates(path)
    do { certificates = try chain.map { try Certificate(derEncoded: $0.toDERBytes()) } } catch {
      throw TransportSecurityError("cannot parse a certificate in \(path): \(error)").caused(by: error)
    }
  }

  /// Why the certificate's dates or key usage rule it out for a server; nil if they don't.
  public var refusalAsServer: String? { TrustStore.fault(of: chain[0], as: .server(host: nil)) }

  /// The alternative names. Go's clients ignore the common name.
  public var hosts: [String] {
    guard let names = try? certificates[0].extensions.subjectAlternativeNames else { return [] }
    return names.compactMap { name in
      switch name {
      case .dnsName(let host): host
      case .ipAddress(let address): IPAddress(bytes: address.bytes)?.description
      default: nil
      }
    }
  }

  public func isValid(for host: String) -> Bool { chain[0].isValid(for: host) }

  public func hasIssuer(of other: CertificateFile) -> Bool { certificates[0].issuer == other.certificates[0].issuer }

  /// Whether a peer that trusts `roots` accepts this chain, in a role that the certificate allows. A certificate that
  /// allows none has a fault of its own, which `refusalAsServer` reports.
  public func leads(to roots: CertificateFile) -> Bool {
    let roles: [TrustStore.Role] = [.server(host: nil), .client].filter {
      TrustStore.fault(of: chain[0], as: $0) == nil
    }
    return roles.isEmpty || roles.contains { TrustStore(roots.chain).refusal(of: chain, as: $0) == nil }
  }

  /// The CAs that `other` lacks. One that was renewed with the same key counts as the same.
  public func subjects(missingFrom other: CertificateFile) -> [String] {
    certificates.filter { own in
      !other.certificates.contains { $0.subject == own.subject && $0.publicKey == own.publicKey }
    }.map { "\($0.subject)" }
  }
}
