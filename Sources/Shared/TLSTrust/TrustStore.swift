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
// including the anchor, must be within its dates, allow the peer's role, and not be revoked.
//
// Left out: certificate policies, which Go enforces since 1.24 if a CA's policy constraints demand one. Like Go, this
// verifier fetches no revocation lists.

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
  var revoked: RevocationList?

  public init(_ certificates: [NIOSSLCertificate], origin: String = "the trusted CAs") {
    (anchors, self.origin) = (certificates.compactMap { ParsedCertificate($0) }, origin)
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
    guard case .failure(let refusal) = verify(chain, as: role, now: now) else { return nil }
    return refusal
  }

  func verify(_ chain: [NIOSSLCertificate], as role: Role, now: Int64) -> Result<VerifiedChain, CertificateRefusal> {
    let encoded: [[UInt8]] = chain.map { (try? $0.toDERBytes()) ?? [] }
    return verify(encoded.first ?? [], intermediates: Array(encoded.dropFirst()), as: role, now: now).flatMap {
      guard case .server(let host?) = role, !chain[0].isValid(for: host) else { return .success($0) }
      return .failure(Self.wrongName(chain[0], for: host))
    }
  }

  /// Verifies certificates in DER, except for a server's host name.
  func verify(_ own: [UInt8], intermediates: [[UInt8]], as role: Role, now: Int64)
    -> Result<VerifiedChain, CertificateRefusal>
  {
    guard let leaf = ParsedCertificate(der: own) else {
      return .failure(CertificateRefusal(.invalid, "the certificate is missing or malformed"))
    }
    var search: PathSearch = PathSearch(
      anchors: anchors, intermediates: intermediates.compactMap { ParsedCertificate(der: $0) }, role: role, now: now,
      revoked: revoked)
    if let fault = search.fault(ofLeaf: leaf) {
      return .failure(CertificateRefusal(.invalid, "\(leaf.title) can't be used: \(fault)"))
    }
    guard let path = anchors.contains(where: { $0.der == own }) ? [leaf] : search.pathToAnchor([leaf]) else {
      let issuer: String = leaf.quotedName(ofIssuer: true).map { "its issuer \($0)" } ?? "its issuer"
      let unknown: String = "\(leaf.title) is not signed by any of \(origin): \(issuer) is an unknown CA"
      return .failure(
        CertificateRefusal(search.firstFault == nil ? .unknownCA : .invalid, search.firstFault ?? unknown))
    }
    let expiry: Int64 = path.reduce(.max) { min($0, $1.expiry) }
    return .success(VerifiedChain(leaf: own, intermediates: intermediates, expiry: expiry))
  }

  private static func wrongName(_ own: NIOSSLCertificate, for host: String) -> CertificateRefusal {
    let title: String = ParsedCertificate(own)?.title ?? "the certificate"
    let hosts: [String] = own.hosts.names.map(\.debugDescription) + own.hosts.addresses.map(\.description)
    let others: String =
      hosts.isEmpty
      ? "it has no subject alternative names, and its common name doesn't count"
      : "its names are " + hosts.prefix(Limits.shownNames).joined(separator: ", ")
    return CertificateRefusal(.wrongName, "\(title) is not valid for \(host): \(others)")
  }

  /// Why no peer will accept a certificate in this role, whoever has signed it; nil if it shows no fault by itself.
  public static func fault(of certificate: NIOSSLCertificate, as role: Role) -> String? {
    guard let parsed = ParsedCertificate(certificate) else { return "it is malformed" }
    return PathSearch(anchors: [], intermediates: [], role: role, now: Int64(time(nil))).fault(ofLeaf: parsed)
  }
}

/// A depth-first search for a valid path from a peer's certificate to an anchor.
private struct PathSearch {
  let anchors: [ParsedCertificate]
  let intermediates: [ParsedCertificate]
  let role: TrustStore.Role
  let now: Int64
  var revoked: RevocationList?
  /// What was wrong with the first CA that had really signed a certificate of the path.
  var firstFault: String?
  var signatureChecks: Int = 0

  /// - Parameter path: the peer's certificate and the CAs above it that have been accepted so far.
  mutating func pathToAnchor(_ path: [ParsedCertificate]) -> [ParsedCertificate]? {
    for anchor in anchors where accepts(anchor, above: path, isAnchor: true) { return path + [anchor] }
    for issuer in intermediates where accepts(issuer, above: path, isAnchor: false) {
      if let whole = pathToAnchor(path + [issuer]) { return whole }
    }
    return nil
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

  func fault(ofLeaf leaf: ParsedCertificate) -> String? {
    if case .client = role, leaf.subject == nil { return "its subject is malformed" }
    // etcd refuses a peer for any revoked certificate that it presents, even if no path needs that certificate.
    if let other = intermediates.first(where: { revoked?.contains($0) == true }) { return "\(other.title) is revoked" }
    return fault(of: leaf)
  }

  private func fault(of certificate: ParsedCertificate) -> String? {
    if revoked?.contains(certificate) == true { return "it is revoked" }
    // Go compares nanoseconds, so a certificate is already expired during the second that it names.
    if now >= certificate.facts.not_after { return "it expired on \(Self.text(certificate.facts.not_after))" }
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
