import Crypto
import Foundation
import KubeAPI
import KubeClient
import Linux
import PKI
import Primitives
import SwiftASN1
import TextFiles
import X509

/// The certificates, keys and kubeconfig files of one cluster, in one directory.
///
/// # The problem
///
/// Every component proves who it is with a client certificate, and the API server and the nodes prove
/// themselves to their clients. Nobody should have to make, copy or renew these files by hand.
///
/// # The design
///
/// `ensure...` makes what is missing and renews what is about to end, and is called at every start and every hour,
/// so that no certificate ends before the authority does. Files are
/// written to a temporary name, synced and renamed, mode 0600; a half-written file can't be seen.
///
/// ```
/// DIR/kubeconfig                      the administrator's, for kubectl
/// DIR/scheduler.kubeconfig            system:kube-scheduler
/// DIR/controller-manager.kubeconfig   system:kube-controller-manager
/// DIR/node-NAME.kubeconfig            system:node:NAME, group system:nodes
/// DIR/pki/ca.crt            ca.key            the authority, valid 10 years
/// DIR/pki/apiserver.crt     apiserver.key     the API server's port
/// DIR/pki/apiserver-kubelet-client.crt .key   how the API server calls the nodes
/// DIR/pki/admin.crt .key    scheduler.crt .key    controller-manager.crt .key
/// DIR/pki/node-NAME.crt .key                  a node, both as client and for its own port
/// DIR/pki/front-proxy/ca.crt .key             another authority: who may say on whose behalf a request is sent
/// DIR/pki/front-proxy/front-proxy-client.crt .key   how the API server calls servers of other groups
/// DIR/pki/etcd/ca.crt .key  member.crt .key   a third authority: the store's members on several machines
/// DIR/pki/admin.token                         a bearer token equal to the administrator's certificate
/// ```
///
/// # What is left out
///
/// Replacing a CA or the administrator's credentials takes all machines: see `RotationPlan`.
public struct ClusterPKI: Sendable {
  /// How long new certificates are valid: ten years.
  public static let validity: TimeInterval = 10 * 365 * 86_400
  /// A leaf certificate is renewed at start when less than this part of its validity remains.
  public static let renewalFraction = 0.3

  /// Files that clients open: a certificate and its key.
  public struct Credential: Sendable {
    public var certificatePath: String
    public var keyPath: String
    public var certificatePEM: String
    public var keyPEM: String

    package init(certificatePath: String, keyPath: String, certificatePEM: String, keyPEM: String) {
      self.certificatePath = certificatePath
      self.keyPath = keyPath
      self.certificatePEM = certificatePEM
      self.keyPEM = keyPEM
    }
  }

  public let directory: String
  /// Where certificates and keys are.
  private let folder: String
  private let authority: CertificateAuthority
  private let now: Date
  private let validity: TimeInterval
  /// The authority's certificate as PEM text: what clients and nodes trust.
  public let authorityPEM: String

  public var authorityPath: String { folder + "/ca.crt" }

  /// Opens the authority in `directory`, or makes it there.
  ///
  /// - Parameters:
  ///   - now: the time by which certificates are made and judged.
  /// - Throws: `PKIError` that names the file.
  ///   - validity: of the certificates that are made, in seconds.
  public init(
    directory: String, now: Date = Timestamp.now.date, validity: TimeInterval = ClusterPKI.validity
  ) throws {
    try self.init(
      directory: directory, folder: directory + "/pki", name: "martlet-ca", now: now,
      validity: validity)
  }

  private init(
    directory: String, folder: String, name: String, now: Date, validity: TimeInterval
  ) throws {
    self.directory = directory
    self.folder = folder
    self.now = now
    self.validity = validity
    let files = SecretFiles(directory: folder)
    try SecretFiles(directory: directory).prepare()
    try files.prepare()
    try Self.finishCA(in: files)
    let certificateText = try files.readOriginal("ca.crt").map(PEM.normalized)
    let keyText = try files.readOriginal("ca.key").map(PEM.normalized)
    if let certificateText, let keyText {
      do { authority = try CertificateAuthority(certificatePEM: certificateText, keyPEM: keyText) } catch {
        throw PKIError("a file is damaged (\(Self.remedy)): \(folder)/ca.crt and ca.key", cause: error)
      }
      guard authority.certificate.notValidAfter > now else {
        throw PKIError(
          "\(folder)/ca.crt expired on \(authority.certificate.notValidAfter). Check this machine's clock, which "
            + "says \(now). If that is right, run 'martlet certificate renew-ca --data-dir \(directory)'. "
            + "Do not delete \(folder): it holds the keys of encrypted Secrets")
      }
      authorityPEM = certificateText
    } else if certificateText != nil || keyText != nil {
      let missing = certificateText == nil ? "ca.crt" : "ca.key"
      throw PKIError("\(folder)/\(missing) is missing but the other file of the key pair exists: \(Self.remedy)")
    } else {
      authority = try CertificateAuthority(
        commonName: name, now: now, validity: Self.validity)
      authorityPEM = try authority.certificate.serializeAsPEM().pemString + "\n"
      try files.write(Self.newCertificate, authorityPEM)
      try files.write("ca.key", try authority.key.serializeAsPEM().pemString + "\n")
      try Self.finishCA(in: files)
    }
  }

  /// A new CA's certificate until its key is written, so that an interrupted first start can go on.
  private static let newCertificate: String = "ca.crt.first"

  private static func finishCA(in files: SecretFiles) throws {
    guard let text = try files.read(newCertificate), try files.read("ca.key") != nil else { return }
    if try files.read("ca.crt") == nil { try files.write("ca.crt", text) }
    try? FileManager.default.removeItem(atPath: "\(files.directory)/\(newCertificate)")
  }

  static let remedy: String = "copy it from another control-plane machine, or from a snapshot with 'tar -xf'"

  /// The API server's own certificate; made anew where it lacks one of `hosts`.
  ///
  /// A new one has the former one's addresses, too: with another range for services the Service `kubernetes` keeps the
  /// address that it has, and pods know no other.
  public func ensureServer(hosts: [String]) throws -> Credential {
    let known = Set(hosts.compactMap(CertificateAuthority.addressBytes))
    let former = try SecretFiles(directory: folder).read("apiserver.crt").flatMap { try? Certificate(pemEncoded: $0) }
    let addresses = (former.map(Self.names) ?? []).compactMap { name -> [UInt8]? in
      if case .ipAddress(let address) = name { Array(address.bytes) } else { nil }
    }
    // The newest come first.
    let kept = addresses.filter { !known.contains($0) }.prefix(Self.mostFormerAddresses).map { bytes in
      IPAddress.text(bytes.reduce(0) { $0 << 8 | UInt128($1) }, isV6: bytes.count > 4)
    }
    return try ensure(
      "apiserver",
      CertificateAuthority.Request(commonName: "kube-apiserver", hosts: hosts + kept, isServer: true))
  }

  /// How many addresses that the API server no longer has its certificate names.
  private static let mostFormerAddresses = 16

  private static func names(of certificate: Certificate) -> [GeneralName] {
    (try? certificate.extensions.subjectAlternativeNames).flatMap { $0 }.map(Array.init) ?? []
  }

  /// The authority by which servers of other groups know that a request comes from the API server, which says whose it
  /// is. It is one of its own: who has another certificate of the cluster must not be able to say that.
  public func frontProxy() throws -> ClusterPKI {
    try ClusterPKI(
      directory: directory, folder: folder + "/front-proxy", name: "martlet-front-proxy-ca",
      now: now, validity: validity)
  }

  /// The authority of the store's members on several machines.
  public func store() throws -> ClusterPKI {
    try ClusterPKI(
      directory: directory, folder: folder + "/etcd", name: "martlet-etcd-ca", now: now, validity: validity)
  }

  /// A store member's certificate, both for its ports and for calling the others.
  public func ensureStoreMember(hosts: [String]) throws -> Credential {
    try ensure(
      "member", CertificateAuthority.Request(commonName: "store-member", hosts: hosts, isServer: true, isClient: true))
  }

  /// What the API server shows to servers of other groups.
  public func ensureFrontProxyClient() throws -> Credential {
    try ensure(
      Self.frontProxyName,
      CertificateAuthority.Request(commonName: Self.frontProxyName, isClient: true))
  }

  public static let frontProxyName = "front-proxy-client"

  /// What the API server shows to the nodes' ports.
  public func ensureNodeClient() throws -> Credential {
    try ensure(
      "apiserver-kubelet-client",
      CertificateAuthority.Request(
        commonName: Self.nodeClientName, organizations: [KubeletClient.group], isClient: true))
  }

  /// The common name that a node's port accepts.
  public static let nodeClientName = "kube-apiserver-kubelet-client"

  public func ensureAdmin() throws -> Credential {
    let user = try administrator()
    return try ensure(
      "admin", CertificateAuthority.Request(commonName: user.name, organizations: user.groups, isClient: true))
  }

  package func administrator() throws -> UserInfo {
    let text = try SecretFiles(directory: folder).readOriginal(Administrator.generationFile) ?? "0"
    guard let generation = Int64(text.trimmingCharacters(in: .whitespacesAndNewlines)), generation >= 0 else {
      throw PKIError(
        "\(folder)/\(Administrator.generationFile) is not a number: copy it from another control-plane machine")
    }
    return Administrator.user(generation: generation)
  }

  public func ensureScheduler() throws -> Credential {
    try ensure(
      "scheduler",
      CertificateAuthority.Request(commonName: "system:kube-scheduler", isClient: true))
  }

  public func ensureControllerManager() throws -> Credential {
    try ensure(
      "controller-manager",
      CertificateAuthority.Request(commonName: "system:kube-controller-manager", isClient: true))
  }

  /// A node's certificate, for its requests to the API server and for its own port.
  ///
  /// - Parameter addresses: what the API server reaches the node's port by.
  public func ensureNode(name: String, addresses: [String]) throws -> Credential {
    try ensure(
      "node-\(name)",
      CertificateAuthority.Request(
        commonName: "system:node:\(name)", organizations: ["system:nodes"],
        hosts: [name] + addresses.filter { $0 != name }, isServer: true, isClient: true))
  }

  /// The text of the ``TokenKeyFile``. Servers of one cluster share it.
  public func ensureTokenKey() throws -> String {
    let files = SecretFiles(directory: folder)
    if let text = try files.readOriginal("sa.key") {
      guard text.contains("-----END") else { throw PKIError("\(folder)/sa.key is damaged: \(Self.remedy)") }
      return text
    }
    let text = ServiceAccountTokens.newKey()
    try files.write("sa.key", text + "\n")
    return text
  }

  /// 32 bytes that every holder of the CA's key derives alike, and nobody else can: HKDF-SHA256 of that key's DER.
  func derivedSecret(for purpose: String) throws -> [UInt8] {
    let material = SymmetricKey(data: try authority.key.serializeAsPEM().derBytes)
    return HKDF<SHA256>.deriveKey(inputKeyMaterial: material, info: Array(purpose.utf8), outputByteCount: 32)
      .withUnsafeBytes { Array($0) }
  }

  /// A random token that stands for the administrator; made once.
  public func ensureAdminToken() throws -> String {
    let files = SecretFiles(directory: folder)
    if let text = try files.readOriginal("admin.token") {
      let token = text.trimmingCharacters(in: .whitespacesAndNewlines)
      guard token.utf8.count >= 16 else {
        throw PKIError("\(folder)/admin.token is shorter than 16 characters")
      }
      return token
    }
    let token = Administrator.newToken()
    try files.write("admin.token", token + "\n")
    return token
  }

  private func ensure(_ name: String, _ request: CertificateAuthority.Request) throws -> Credential
  {
    let files = SecretFiles(directory: folder)
    func credential(_ certificate: String, _ key: String) -> Credential {
      Credential(
        certificatePath: "\(folder)/\(name).crt", keyPath: "\(folder)/\(name).key",
        certificatePEM: certificate, keyPEM: key)
    }
    if let certificateText = try files.readPEM("\(name).crt"),
      let keyText = try files.readPEM("\(name).key"),
      isUsable(certificateText, keyText, for: request)
    {
      return credential(certificateText, keyText)
    }
    let (certificate, key) = try authority.issue(request, now: now, validity: validity)
    let certificateText = try certificate.serializeAsPEM().pemString + "\n"
    let keyText = key.pemRepresentation + "\n"
    try files.write("\(name).key", keyText)
    try files.write("\(name).crt", certificateText)
    return credential(certificateText, keyText)
  }

  /// False for what can't be parsed, was signed by another authority, ends soon, or lacks a host or a group.
  private func isUsable(
    _ certificateText: String, _ keyText: String, for request: CertificateAuthority.Request
  ) -> Bool {
    guard let certificate = try? Certificate(pemEncoded: certificateText),
      let key = try? Certificate.PrivateKey(pemEncoded: keyText), certificate.publicKey == key.publicKey,
      authority.certificate.publicKey.isValidSignature(certificate.signature, for: certificate)
    else { return false }
    let whole = certificate.notValidAfter.timeIntervalSince(certificate.notValidBefore)
    let left = certificate.notValidAfter.timeIntervalSince(now)
    // A leaf that ends with its authority can't be renewed to anything longer.
    let endsWithAuthority = certificate.notValidAfter >= authority.certificate.notValidAfter
    guard left > (endsWithAuthority ? 0 : whole * Self.renewalFraction) else { return false }
    let subject = certificate.subject.flatMap { $0 }.compactMap { String($0.value) }
    guard request.organizations.allSatisfy(subject.contains) else { return false }
    let present = Set(Self.names(of: certificate))
    for host in request.hosts {
      let name =
        CertificateAuthority.addressBytes(host)
        .map { GeneralName.ipAddress(ASN1OctetString(contentBytes: $0[...])) } ?? .dnsName(host)
      if !present.contains(name) { return false }
    }
    return true
  }

  // MARK: Kubeconfig

  /// Writes a kubeconfig with everything embedded, mode 0600, and returns its path.
  ///
  /// - Parameters:
  ///   - name: the file's name in the directory; `kubeconfig` is the administrator's.
  ///   - server: the API server's URL.
  ///   - chain: in PEM, what the server shows where its certificate isn't this authority's.
  @discardableResult
  public func writeKubeconfig(
    _ name: String, user: String, credential: Credential, server: String, chain: String = ""
  ) throws -> String {
    func base64(_ text: String) -> String { Data(text.utf8).base64EncodedString() }
    try SecretFiles(directory: directory).write(
      name,
      """
      apiVersion: v1
      kind: Config
      clusters:
      - name: martlet
        cluster:
          server: \(server)
          certificate-authority-data: \(base64(authorityPEM + chain))
      users:
      - name: \(user)
        user:
          client-certificate-data: \(base64(credential.certificatePEM))
          client-key-data: \(base64(credential.keyPEM))
      contexts:
      - name: martlet
        context:
          cluster: martlet
          user: \(user)
      current-context: martlet

      """)
    return directory + "/" + name
  }
}

/// Why the cluster's certificates can't be used; one line with the file's name.
public struct PKIError: MessageError, Sendable, CustomStringConvertible {
  public let description: String
  public var cause: (any Error)?
  public init(_ description: String) { self.description = description }
}
