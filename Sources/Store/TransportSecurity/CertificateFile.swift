import Primitives
import SwiftASN1
import X509

/// A server's chain or a list of CAs, for predicting what clients will make of it. It authenticates nobody.
public struct CertificateFile: Equatable {
  /// Never empty. A chain begins with the server's own.
  private let certificates: [Certificate]

  public init(_ path: String) throws {
    let read = try TLSFile.certificates(path)
    do { certificates = try read.map { try CertificateIdentity($0).certificate } } catch {
      throw TransportSecurityError("cannot parse a certificate in \(path): \(error)").caused(by: error)
    }
  }

  /// Why the certificate's dates or key usage rule it out for a server; nil if they don't.
  public var refusalAsServer: String? { CertificateUse.server(host: nil).refusal(of: certificates[0]) }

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

  public func isValid(for host: String) -> Bool { CertificateIdentity(certificates[0]).isValid(for: host) }

  public func hasIssuer(of other: CertificateFile) -> Bool { certificates[0].issuer == other.certificates[0].issuer }

  /// Whether signatures lead from the server's certificate, through the valid CAs of its chain, to one of `roots`.
  public func leads(to roots: CertificateFile) -> Bool {
    var current = certificates[0]
    var unused = certificates.dropFirst().filter { certificate in
      guard case .isCertificateAuthority? = try? certificate.extensions.basicConstraints else { return false }
      return CertificateUse.server(host: nil).refusal(of: certificate) == nil
    }
    func isIssuer(_ other: Certificate) -> Bool {
      other.subject == current.issuer && other.publicKey.isValidSignature(current.signature, for: current)
    }
    while !roots.certificates.contains(where: { $0 == current || isIssuer($0) }) {
      guard let next = unused.firstIndex(where: isIssuer) else { return false }
      current = unused.remove(at: next)
    }
    return true
  }

  /// The CAs that `other` lacks. One that was renewed with the same key counts as the same.
  public func subjects(missingFrom other: CertificateFile) -> [String] {
    certificates.filter { own in
      !other.certificates.contains { $0.subject == own.subject && $0.publicKey == own.publicKey }
    }.map { "\($0.subject)" }
  }
}
