import CX509
import NIOSSL
import Primitives

/// A certificate with the facts that decide whether it is trusted.
///
/// The class is `Sendable` because BoringSSL never changes a parsed certificate.
public final class ParsedCertificate: @unchecked Sendable {
  let der: [UInt8]
  let facts: cx509_facts
  let handle: OpaquePointer

  /// Nil for a certificate with malformed fields or extensions.
  public init?(der: [UInt8]) {
    var facts: cx509_facts = cx509_facts()
    guard let handle = cx509_parse(der, der.count, &facts) else { return nil }
    (self.der, self.facts, self.handle) = (der, facts, handle)
  }

  public convenience init?(_ certificate: NIOSSLCertificate) {
    guard let der = try? certificate.toDERBytes() else { return nil }
    self.init(der: der)
  }

  deinit { cx509_free(handle) }

  /// Nil if the subject is malformed.
  public var subject: CertificateSubject? { name(ofIssuer: false) }
  /// Seconds since 1970.
  public var expiry: Int64 { facts.not_after }
  public var start: Int64 { facts.not_before }
  /// Whether the basic constraints mark a CA.
  public var isCA: Bool { facts.is_ca }

  public func hasIssuer(of other: ParsedCertificate) -> Bool { cx509_has_same_issuer(handle, other.handle) }
  public func hasSubjectAndKey(of other: ParsedCertificate) -> Bool {
    cx509_has_same_subject_and_key(handle, other.handle)
  }

  func namesIssuer(_ issuer: ParsedCertificate) -> Bool { cx509_names_issuer(handle, issuer.handle) }
  func isSigned(by issuer: ParsedCertificate) -> Bool { cx509_is_signed_by(handle, issuer.handle) }
  func permitsNames(of certificate: ParsedCertificate) -> Bool { cx509_permits_names(handle, certificate.handle) }

  /// The certificate as the subject of a sentence.
  var title: String { quotedName(ofIssuer: false).map { "the certificate of \($0)" } ?? "the certificate" }

  /// A peer chooses these names, so control characters are escaped.
  func quotedName(ofIssuer: Bool) -> String? { commonName(ofIssuer: ofIssuer)?.debugDescription }

  func commonName(ofIssuer: Bool) -> String? {
    name(ofIssuer: ofIssuer).flatMap { $0.commonName.isEmpty ? nil : $0.commonName }
  }

  private func name(ofIssuer: Bool) -> CertificateSubject? {
    withExtendedLifetime(self) { CertificateSubject(name: cx509_name(handle, ofIssuer)) }
  }
}

extension NIOSSLCertificate {
  /// The subject's common name; nil if it has none.
  public var subjectCommonName: String? { ParsedCertificate(self)?.commonName(ofIssuer: false) }

  /// The host names and the addresses among the alternative names. Like Go, Martlet ignores the common name.
  public var hosts: (names: [String], addresses: [IPAddress]) {
    var hosts: (names: [String], addresses: [IPAddress]) = ([], [])
    for name in _subjectAlternativeNames() {
      if name.nameType == .dnsName { hosts.names.append(String(decoding: name.contents, as: UTF8.self)) }
      if name.nameType == .ipAddress, let address = IPAddress(bytes: Array(name.contents)) {
        hosts.addresses.append(address)
      }
    }
    return hosts
  }

  /// Whether the certificate's alternative names cover a host name or an IP address.
  public func isValid(for host: String) -> Bool {
    let (names, addresses): ([String], [IPAddress]) = hosts
    if let address = IPAddress(host: host) { return addresses.contains(address) }
    return names.contains { Self.matches($0, host) }
  }

  /// An asterisk as the pattern's first label stands for one whole label. Source: RFC 9525, section 6.3.
  private static func matches(_ pattern: String, _ host: String) -> Bool {
    func labels(_ name: String) -> [ArraySlice<UInt8>] {
      // Only ASCII is folded: in Unicode, the Kelvin sign is an upper-case k.
      let bytes: [UInt8] = name.utf8.map { (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0) ? $0 | 0x20 : $0 }
      return bytes.dropLast(name.hasSuffix(".") ? 1 : 0)
        .split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    }
    let (wanted, given): ([ArraySlice<UInt8>], [ArraySlice<UInt8>]) = (labels(pattern), labels(host))
    guard wanted.count == given.count, !given.contains([]) else { return false }
    return wanted == given || wanted.count > 1 && wanted[0] == [UInt8(ascii: "*")] && wanted[1...] == given[1...]
  }
}

extension IPAddress {
  /// Reads the host of a URL, where an IPv6 address may have brackets or a zone.
  init?(host: String) {
    self.init(String(host.drop { $0 == "[" }.prefix { $0 != "]" && $0 != "%" }))
  }
}
