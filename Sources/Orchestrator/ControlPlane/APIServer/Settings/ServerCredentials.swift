import Foundation
import HTTPServer
import KubeAPI
import Primitives
import RequestHandlers
import SwiftASN1
import TextFiles
import X509

/// The certificates and keys that an API server works with: the files that its flags name, and for the rest those of
/// its data directory.
///
/// A server without a data directory uses only the named files, like kube-apiserver: it has no CA of its own to trust,
/// and no administrator's token.
struct ServerCredentials: Sendable {
  /// The result of `namedFiles` just before these credentials were read.
  let files: [String?]
  /// The data directory's PKI; nil without a data directory.
  let pki: ClusterPKI?
  /// The cluster's CA certificate, in PEM.
  let authorityPEM: String
  /// The TLS settings of the serving port.
  let tls: TLSSettings
  /// The client certificate for connections to kubelets.
  let nodeClient: ClusterPKI.Credential
  /// The client certificate for connections to aggregated API servers; nil if there is none.
  let frontProxyClient: ClusterPKI.Credential?
  /// The settings by which aggregated API servers verify that a request comes from this server, and find its user: the
  /// data of the ConfigMap `extension-apiserver-authentication`. Source: Kubernetes, "Configure the Aggregation Layer".
  let extensionAuthentication: Value

  /// Reads the files, and makes or renews those of the data directory.
  ///
  /// - Parameter hosts: for the certificate that the server makes for itself.
  init(_ configuration: KubeAPIServer.Configuration, hosts: [String]) throws {
    files = Self.namedFiles(configuration)
    let pki = try configuration.dataDirectory.map {
      try ClusterPKI.checkNoKeyIsLost(in: $0, signsTokens: configuration.tokenKeyFile == nil)
      return try ClusterPKI(directory: $0, validity: configuration.certificateValidity)
    }
    let clientAuthorities = try configuration.clientAuthorityFile.map(Self.pem)
    let made = try pki?.ensureServer(hosts: hosts)
    guard let server = try Self.credential(configuration.certificateFiles) ?? made,
      let nodeClient = try Self.credential(configuration.nodeClientFiles) ?? pki?.ensureNodeClient(),
      let authorityPEM = pki?.authorityPEM ?? clientAuthorities
    else { throw PKIError("without a data directory all certificates must be given") }
    self.pki = pki
    self.authorityPEM = authorityPEM
    self.nodeClient = nodeClient
    // Clients may trust only the root above a company's intermediate CA.
    let isIntermediate: Bool =
      (try? PEMDocument.parseMultiple(pemString: authorityPEM).first.map(Certificate.init))
      .map { $0.issuer != $0.subject } ?? false
    tls = TLSSettings(
      certificateChain: server.certificatePEM
        + (isIntermediate && configuration.certificateFiles == nil ? "\n" + authorityPEM : ""),
      privateKey: server.keyPEM,
      clientRoots: (pki?.authorityPEM ?? "") + (clientAuthorities ?? ""), clientCertificates: .optional)

    let given = configuration.frontProxy
    let own = given.clientFiles == nil ? try pki?.frontProxy() : nil
    frontProxyClient = try Self.credential(given.clientFiles) ?? own?.ensureFrontProxyClient()
    var data: Value = ["client-ca-file": Value(tls.clientRoots)]
    if let authority = try given.authorityFile.map(Self.pem) ?? own?.authorityPEM {
      func list(_ names: [String]) -> Value { Value(String(decoding: Value(names).json, as: UTF8.self)) }
      data["requestheader-allowed-names"] = list(own == nil ? given.allowedNames : [ClusterPKI.frontProxyName])
      data["requestheader-client-ca-file"] = Value(authority)
      data["requestheader-extra-headers-prefix"] = list(given.extraPrefixes)
      data["requestheader-group-headers"] = list(given.groupHeaders)
      data["requestheader-username-headers"] = list(given.userHeaders)
    }
    extensionAuthentication = data
  }

  /// The contents of the certificates and keys that flags name, to notice a change. Nil stands for an unreadable file.
  static func namedFiles(_ configuration: KubeAPIServer.Configuration) -> [String?] {
    namedPaths(configuration).map { try? text($0) }
  }

  static func namedPaths(_ configuration: KubeAPIServer.Configuration) -> [String] {
    let pairs: [(certificate: String, key: String)?] = [
      configuration.certificateFiles, configuration.nodeClientFiles, configuration.frontProxy.clientFiles,
    ]
    let paths: [String?] = [configuration.clientAuthorityFile] + pairs.flatMap { [$0?.certificate, $0?.key] }
    return paths.compactMap { $0 }
  }

  private static func credential(_ files: (certificate: String, key: String)?) throws -> ClusterPKI.Credential? {
    try files.map {
      ClusterPKI.Credential(
        certificatePath: $0.certificate, keyPath: $0.key, certificatePEM: try pem($0.certificate),
        keyPEM: try pem($0.key))
    }
  }

  /// The keys of service accounts' tokens.
  func accountTokens(_ configuration: KubeAPIServer.Configuration) throws -> ServiceAccountTokens {
    let own: TokenKeyFile? = try configuration.tokenKeyFile == nil ? pki.map { try .init($0.ensureTokenKey()) } : nil
    guard let pem = try configuration.tokenKeyFile.map(Self.pem) ?? own?.signer else {
      throw PKIError("without a data directory the service account signing key must be given")
    }
    let named: [TokenKey] = try configuration.tokenCheckFiles.flatMap { try TokenKey.all(in: Self.pem($0), name: $0) }
    return try ServiceAccountTokens(
      pem: pem, others: (own?.trustedKeys() ?? []) + named, extendsExpiration: configuration.extendsTokenExpiration)
  }

  /// The users of the tokens that never change.
  func staticTokens(_ configuration: KubeAPIServer.Configuration) throws -> [String: UserInfo] {
    var tokens: [String: UserInfo] = [:]
    if let pki { tokens[try pki.ensureAdminToken()] = try pki.administrator() }
    if let path = configuration.tokenFile {
      tokens.merge(try Authenticator.readTokenFile(Self.text(path), path: path)) { _, new in new }
    }
    return tokens
  }

  private static func text(_ path: String) throws -> String {
    do { return try TextFile.read(path) } catch { throw PKIError(cause: error) }
  }

  private static func pem(_ path: String) throws -> String {
    do { return try TextFile.readPEM(path) } catch { throw PKIError(cause: error) }
  }
}

/// How aggregated API servers authenticate this server: kube-apiserver's `--proxy-client-*` and `--requestheader-*`
/// flags.
public struct FrontProxyOptions: Sendable {
  /// The PEM files of the client certificate for aggregated API servers. If nil, the server generates a certificate and
  /// a CA for it.
  public var clientFiles: (certificate: String, key: String)?
  /// The PEM file of the CA that signed the client certificate.
  public var authorityFile: String?
  /// The common names that aggregated API servers should accept; empty for any.
  public var allowedNames: [String] = []
  public var userHeaders = ["X-Remote-User"]
  public var groupHeaders = ["X-Remote-Group"]
  public var extraPrefixes = ["X-Remote-Extra-"]

  public init() {}
}
