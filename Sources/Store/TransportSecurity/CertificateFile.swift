import NIOSSL
import Primitives
import TLSTrust

/// A server's chain or a list of CAs, for predicting what clients will make of it. It authenticates nobody.
public struct CertificateFile: Equatable {
  /// Never empty. A chain begins with the server's own.
  private let certificates: [ParsedCertificate]
  /// The same certificates, in the form that a ``TrustStore`` takes.
  private let chain: [NIOSSLCertificate]

  public init(_ path: String) throws {
    chain = try TLSFile.certificates(path)
    certificates = chain.compactMap { ParsedCertificate($0) }
    guard certificates.count == chain.count else {
      throw TransportSecurityError("cannot parse a certificate in \(path)")
    }
  }

  public static func == (a: Self, b: Self) -> Bool { a.chain == b.chain }

  /// Why the certificate's dates or key usage rule it out for a server; nil if they don't.
  public var refusalAsServer: String? { TrustStore.fault(of: chain[0], as: .server(host: nil)) }

  /// The alternative names. Go's clients ignore the common name.
  public var hosts: [String] { chain[0].hosts.names + chain[0].hosts.addresses.map(\.description) }

  public func isValid(for host: String) -> Bool { chain[0].isValid(for: host) }

  public func hasIssuer(of other: CertificateFile) -> Bool { certificates[0].hasIssuer(of: other.certificates[0]) }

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
    certificates.filter { !other.certificates.contains(where: $0.hasSubjectAndKey) }.map { ca in
      (["CN=\(ca.subject?.commonName ?? "")"] + (ca.subject?.organizations ?? []).map { "O=\($0)" }).joined(
        separator: ",")
    }
  }
}
