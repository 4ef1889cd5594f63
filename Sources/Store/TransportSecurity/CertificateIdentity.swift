import NIOSSL
import Primitives
import SwiftASN1
import Synchronization
import X509

#if canImport(Glibc)
  import Glibc
#endif

/// What a certificate says of its holder.
struct CertificateIdentity {
  let certificate: Certificate

  init(_ certificate: Certificate) { self.certificate = certificate }

  init(_ certificate: NIOSSLCertificate) throws {
    let bytes: [UInt8] = try certificate.toDERBytes()
    if let known = Self.parsed.withLock({ $0[bytes] }) {
      self.init(known)
      return
    }
    self.init(try Certificate(derEncoded: bytes))
    guard bytes.count <= Self.largestParsedBytes else { return }
    Self.parsed.withLock { parsed in
      if parsed.count == Self.mostParsed { parsed = [:] }
      parsed[bytes] = self.certificate
    }
  }

  /// Recent certificates by their encoding: one kube-apiserver opens hundreds of connections with the same one. This
  /// saves the parsing alone; every handshake verifies the certificate.
  private static let parsed: Mutex<[[UInt8]: Certificate]> = Mutex([:])
  private static let mostParsed: Int = 64
  private static let largestParsedBytes: Int = 8 << 10

  /// The subject's common name; nil if it has none.
  var commonName: String? {
    for attribute in certificate.subject.flatMap({ $0 })
    where attribute.type == .RDNAttributeType.commonName {
      return String(attribute.value)
    }
    return nil
  }

  var serialNumber: [UInt8] { Array(certificate.serialNumber.bytes) }
  var issuer: DistinguishedName { certificate.issuer }

  /// Whether the certificate is good for a host name or numeric address, by its alternative names alone.
  func isValid(for host: String) -> Bool {
    guard let names = try? certificate.extensions.subjectAlternativeNames else { return false }
    let address = CertificateIdentity.addressBytes(host)
    for name in names {
      switch name {
      case .dnsName(let pattern):
        if address == nil, Self.matches(pattern, host) { return true }
      case .ipAddress(let bytes):
        if let address, address.elementsEqual(bytes.bytes) { return true }
      default: break
      }
    }
    return false
  }

  /// Whether a name matches a pattern whose first label may be an asterisk, which stands for one whole
  /// label (RFC 6125).
  static func matches(_ pattern: String, _ host: String) -> Bool {
    func labels(_ name: String) -> [Substring] {
      (name.hasSuffix(".") ? name.dropLast() : name[...]).split(
        separator: ".", omittingEmptySubsequences: false)
    }
    let (wanted, given) = (labels(pattern.lowercased()), labels(host.lowercased()))
    guard wanted.count == given.count, !given.contains("") else { return false }
    if wanted[0] == "*", wanted.count > 1 { return wanted.dropFirst() == given.dropFirst() }
    return wanted == given
  }

  /// The 4 or 16 bytes of a numeric address, or nil for a name.
  static func addressBytes(_ text: String) -> [UInt8]? { IPAddress(text)?.bytes }
}
