import CX509
import Glibc
import NIOSSL
import Primitives

// Whom a TLS peer may claim to be
// ===============================
//
// The problem. Users bring certificates that work with etcd and Kubernetes, so Go's `crypto/x509` defines what is
// valid. BoringSSL's verifier differs in both directions. It refuses a chain that ends at anything but a self-signed
// CA, such as a pinned leaf, an intermediate CA, or what cert-manager's SelfSigned issuer makes. It accepts SHA-1, and
// swift-nio-ssl accepts a common name or the socket's address in place of the host that was asked for.
//
// The design. Every certificate of a bundle is an anchor, whoever has signed it. A peer is trusted if its certificate
// is an anchor, or if some path of signatures leads from it, through the other certificates that it has sent, to an
// anchor. All paths are tried, since a renewed CA has the name of its predecessor. Every certificate on the path,
// including the anchor, must be within its dates and allow the peer's role.
//
// Left out: certificate policies, which Go enforces since 1.24 if a CA's policy constraints demand one. Like Go, this
// verifier doesn't ask for revocations.

/// The certificates that a client or a server trusts.
public struct TrustStore: Sendable {
  /// The role in which a peer presents its certificate.
  public enum Role: Sendable {
    case client
    /// The host is the name or address that the certificate must cover; nil if the caller identifies the server itself.
    case server(host: String?)
  }

  enum Limits {
    /// Signatures that one handshake may cost, as in Go. A peer could otherwise send a maze of CAs.
    static let signatureChecks: Int = 100
    /// Names that a refusal lists.
    static let shownNames: Int = 8
  }

  private var anchors: [ParsedCertificate]
  /// Names the anchors in messages, as in "the CAs in ca.crt".
  private var origin: String

  public init(_ certificates: [NIOSSLCertificate], origin: String = "the trusted CAs") {
    (anchors, self.origin) = (certificates.compactMap(ParsedCertificate.init), origin)
  }

  func adding(_ other: TrustStore) -> TrustStore {
    var sum: TrustStore = other
    sum.anchors += anchors
    return sum
  }

  /// - Parameter chain: the peer's own certificate, followed by any others in any order.
  /// - Returns: nil if the peer is trusted.
  public func refusal(of chain: [NIOSSLCertificate], as role: Role, now: Int64 = Int64(time(nil)))
    -> CertificateRefusal?
  {
    guard let own = chain.first, let leaf = ParsedCertificate(own) else {
      return CertificateRefusal(.invalid, "the certificate is missing or malformed")
    }
    var search: PathSearch = PathSearch(
      anchors: anchors, intermediates: chain.dropFirst().compactMap(ParsedCertificate.init), role: role, now: now)
    if let fault = search.fault(of: leaf) {
      return CertificateRefusal(.invalid, "\(leaf.title) can't be used: \(fault)")
    }
    guard anchors.contains(where: { $0.der == leaf.der }) || search.leadsToAnchor([leaf]) else {
      let issuer: String = leaf.quotedName(ofIssuer: true).map { "its issuer \($0)" } ?? "its issuer"
      return search.firstFault.map { CertificateRefusal(.invalid, $0) }
        ?? CertificateRefusal(.unknownCA, "\(leaf.title) is not signed by any of \(origin): \(issuer) is an unknown CA")
    }
    guard case .server(let host?) = role, !own.isValid(for: host) else { return nil }
    let hosts: [String] = own.hosts.names.map(\.debugDescription) + own.hosts.addresses.map(\.description)
    let others: String =
      hosts.isEmpty
      ? "it has no subject alternative names, and its common name doesn't count"
      : "its names are " + hosts.prefix(Limits.shownNames).joined(separator: ", ")
    return CertificateRefusal(.wrongName, "\(leaf.title) is not valid for \(host): \(others)")
  }

  /// Why no peer will accept a certificate in this role, whoever has signed it; nil if it shows no fault by itself.
  public static func fault(of certificate: NIOSSLCertificate, as role: Role) -> String? {
    guard let parsed = ParsedCertificate(certificate) else { return "it is malformed" }
    return PathSearch(anchors: [], intermediates: [], role: role, now: Int64(time(nil))).fault(of: parsed)
  }
}

/// A depth-first search for a valid path from a peer's certificate to an anchor.
private struct PathSearch {
  let anchors: [ParsedCertificate]
  let intermediates: [ParsedCertificate]
  let role: TrustStore.Role
  let now: Int64
  /// What was wrong with the first CA that had really signed a certificate of the path.
  var firstFault: String?
  var signatureChecks: Int = 0

  /// - Parameter path: the peer's certificate and the CAs above it that have been accepted so far.
  mutating func leadsToAnchor(_ path: [ParsedCertificate]) -> Bool {
    anchors.contains { accepts($0, above: path, isAnchor: true) }
      || intermediates.contains { accepts($0, above: path, isAnchor: false) && leadsToAnchor(path + [$0]) }
  }

  private mutating func accepts(_ issuer: ParsedCertificate, above path: [ParsedCertificate], isAnchor: Bool) -> Bool {
    guard let last = path.last, last.namesIssuer(issuer), !path.contains(where: { $0.der == issuer.der }),
      signatureChecks < TrustStore.Limits.signatureChecks
    else { return false }
    signatureChecks += 1
    guard last.isSigned(by: issuer) else { return false }
    let problem: String? =
      last.facts.has_weak_signature
      ? "\(last.title) can't be used: it is signed with SHA-1 or MD5"
      : (fault(of: issuer) ?? faultAsIssuer(issuer, above: path, isAnchor: isAnchor)).map {
        "\(issuer.title), which has signed \(last.title), can't be used: \($0)"
      }
    firstFault = firstFault ?? problem
    return problem == nil
  }

  private func faultAsIssuer(_ issuer: ParsedCertificate, above path: [ParsedCertificate], isAnchor: Bool) -> String? {
    guard issuer.facts.is_ca || isAnchor && issuer.facts.is_version_1 else { return "it is not a CA" }
    guard issuer.facts.may_sign_certificates else { return "its key usage excludes signing certificates" }
    if issuer.facts.path_length >= 0, path.count - 1 > issuer.facts.path_length {
      return "it allows only \(issuer.facts.path_length) intermediate CAs below it"
    }
    return path.allSatisfy(issuer.permitsNames) ? nil : "its name constraints exclude a name of the certificate"
  }

  func fault(of certificate: ParsedCertificate) -> String? {
    if now > certificate.facts.not_after { return "it expired on \(Self.text(certificate.facts.not_after))" }
    if now < certificate.facts.not_before { return "it is not valid before \(Self.text(certificate.facts.not_before))" }
    if certificate.facts.has_unknown_critical_extension { return "it has an unknown critical extension" }
    switch (role, certificate.facts.is_for_servers, certificate.facts.is_for_clients) {
    case (.server, true, _), (.client, _, true): return nil
    case (.server, false, true): return "its extended key usage is clientAuth, not serverAuth"
    case (.client, true, false): return "its extended key usage is serverAuth, not clientAuth"
    case (_, false, false): return "its extended key usage is neither serverAuth nor clientAuth"
    }
  }

  private static func text(_ seconds: Int64) -> String {
    var (seconds, fields): (time_t, tm) = (time_t(seconds), tm())
    var text: [UInt8] = Array(repeating: 0, count: 32)
    gmtime_r(&seconds, &fields)
    let count: Int = strftime(&text, text.count, "%Y-%m-%d %H:%M:%S UTC", &fields)
    return String(decoding: text[..<count], as: UTF8.self)
  }
}
