import Foundation
import HTTP1Client
import KubeAPI
import KubeClient
import NIOCore
import NIOSSL
import PKI
import Primitives
import SwiftASN1
import TLSTrust
import TextFiles
import X509

/// Establishes trust in an API server, given its address and the hash of the cluster's CA.
///
/// Source: kubeadm, "Token-based discovery with CA pinning".
public struct ClusterDiscovery: Sendable {
  private static let patience = TimeAmount.seconds(10)

  private let server: Kubeconfig.Server

  public init(server: Kubeconfig.Server) { self.server = server }

  /// Fetches the CA certificate from `kube-public/cluster-info`. The response isn't trusted until the hash matches.
  ///
  /// - Parameter hash: `sha256:` and 64 hexadecimal digits.
  public func authority(hash expected: String) async throws -> String {
    let (map, date) = try await clusterInfo()
    let lines = (map["data"]["kubeconfig"].string ?? "").split(separator: "\n")
    guard let line = lines.first(where: { $0.contains("certificate-authority-data:") }),
      let bytes = line.split(separator: ":", maxSplits: 1).last.flatMap({ Base64.decode($0.filter { $0 != " " }) })
    else { throw NodeJoin.Failure(description: "\(server) publishes no CA certificate in kube-public/cluster-info") }
    let pem = String(decoding: bytes, as: UTF8.self)
    let hash = try CertificateText.publicKeyHash(pem)
    guard hash == expected.lowercased() else {
      throw NodeJoin.Failure(
        description:
          """
          the CA of \(server) has the hash \(hash), not \(expected): this is another cluster, or the connection is \
          being intercepted
          """)
    }
    // Check for clock skew now. Otherwise a TLS handshake would fail later, with an error that doesn't mention clocks.
    if let theirs = date.flatMap(Self.time), let problem = Self.clockProblem(own: .wallClock(), server: theirs) {
      throw NodeJoin.Failure(description: problem)
    }
    // The hash covers one key. Whatever else the bundle holds must come from a server that this key has certified.
    let pinned = try Certificate(pemEncoded: PEM.first("CERTIFICATE", in: pem))
    if try CertificateText.pem(pinned).filter({ !$0.isWhitespace }) == pem.filter({ !$0.isWhitespace }) { return pem }
    let confirmed = try? await clusterInfo(roots: Self.roots(trusting: pinned)).map
    guard confirmed?["data"]["kubeconfig"] == map["data"]["kubeconfig"] else {
      throw NodeJoin.Failure(
        description:
          "\(server) publishes several CAs, and presents no certificate from the CA in --ca-cert-hash: the CA is being "
          + "replaced just now, or the connection is being intercepted")
    }
    return pem
  }

  /// Trust roots for exactly one CA. BoringSSL requires chains to end at a root, so an intermediate CA is reissued
  /// under a temporary root.
  private static func roots(trusting ca: Certificate) throws -> [Certificate] {
    if ca.issuer == ca.subject { return [ca] }
    let root = try CertificateAuthority(commonName: "pinned", now: Timestamp.now.date, validity: 3_600)
    let reissued = try Certificate(
      version: .v3, serialNumber: ca.serialNumber, publicKey: ca.publicKey, notValidBefore: ca.notValidBefore,
      notValidAfter: ca.notValidAfter, issuer: root.certificate.subject, subject: ca.subject,
      extensions: .init(ca.extensions.filter { $0.oid != .X509ExtensionID.authorityKeyIdentifier }),
      issuerPrivateKey: root.key)
    return [reissued, root.certificate]
  }

  /// A client that trusts only the given CA.
  public func client(authority: String, token: String) throws -> APIClient {
    let text = Self.kubeconfig(server: "\(server)", authority: authority, user: "{}")
    var configuration = try Kubeconfig(text: text, directory: "")
    configuration.token = token
    // The user agent names this build's newest Kubernetes version, so that the server can reject a build that doesn't
    // support the cluster's version.
    return try APIClient(configuration, userAgent: "martlet-join/\(KubernetesVersion.newest)")
  }

  static func kubeconfig(server: String, authority: String, user: String) -> String {
    """
    apiVersion: v1
    kind: Config
    clusters:
    - name: cluster
      cluster:
        server: \(server)
        certificate-authority-data: \(Base64.encode(authority.utf8))
    users:
    - name: node
      user: \(user)
    contexts:
    - name: cluster
      context: {cluster: cluster, user: node}
    current-context: cluster

    """
  }

  static func clockProblem(own: Timestamp, server: Timestamp) -> String? {
    let ahead = own.secondsSinceEpoch - server.secondsSinceEpoch
    guard Double(abs(ahead)) > CertificateAuthority.clockSkew else { return nil }
    return
      "this machine's clock says \(own) and the cluster's \(server), \(abs(ahead)) s \(ahead > 0 ? "earlier" : "later"): "
      + "certificates and tokens need synchronized clocks; set them, for example with 'timedatectl set-ntp true'"
  }

  /// Reads a `Date` header such as `Sun, 06 Nov 1994 08:49:37 GMT`.
  static func time(_ header: String) -> Timestamp? {
    let words = header.split(separator: " ")
    let months: [Substring] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]
    guard words.count == 6, let month = months.firstIndex(of: words[2]) else { return nil }
    return try? Timestamp("\(words[3])-\(month < 9 ? "0" : "")\(month + 1)-\(words[1])T\(words[4])Z")
  }

  /// - Parameter roots: nil to verify nothing.
  private func clusterInfo(roots: [Certificate]? = nil) async throws -> (map: Value, date: String?) {
    let tls: TLSConfiguration =
      try roots.map { try .client(trusting: $0.map(CertificateText.pem).joined(separator: "\n")) }
      ?? .client(verifies: false)
    do {
      var settings = HTTPConnectionPool.Settings(host: server.host, port: server.port, tls: tls)
      settings.bodyTimeout = Self.patience
      let pool = try HTTPConnectionPool(settings: settings)
      defer { pool.cut() }
      let request = OutgoingRequest(method: "GET", target: "/api/v1/namespaces/kube-public/configmaps/cluster-info")
      let response = try await pool.send(request, headTimeout: Self.patience, isRepeatable: true)
      guard response.status == 200 else { throw NodeJoin.Failure(description: "HTTP status \(response.status)") }
      return (try Value(json: try await response.body.collect(limit: 1 << 20)), response.header("date"))
    } catch let error as HTTPClientError {
      let reason =
        switch error.reason {
        case .unreachable(let reason): reason
        case .unknownHost: "cannot resolve the host name"
        case .notTLS, .notHTTP: "not an API server"
        default: error.message
        }
      throw NodeJoin.Failure(
        description:
          "\(server) doesn't answer (\(reason)): check that the cluster is running and no firewall blocks it")
    } catch {
      throw NodeJoin.Failure(description: "cannot get the CA certificate from \(server): \(error)").caused(by: error)
    }
  }
}
