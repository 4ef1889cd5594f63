import Foundation
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging
import PKI
import Primitives
import Synchronization
import X509

/// How a machine that knows an API server's address, a bootstrap token and the hash of the cluster's authority
/// becomes a node.
///
/// ```
/// 1  GET cluster-info, unverified  ──▶ the authority's certificate; its public key must have the hash
/// 2  CSR by the token, verified    ──▶ a client certificate for system:node:NAME
/// 3  CSR by that certificate       ──▶ a certificate for the node's own port
/// ```
///
/// Kubernetes' own controllers don't know the signer of step 3. The node then signs that certificate itself, as a
/// kubelet does.
///
/// Everything after the first step is verified with the authority that the hash proves, so whoever sits in between
/// learns neither the token nor anything else. What came of it lies in the node's directory; the next start
/// needs no token. A certificate of which less than a third of its life is left is renewed, at start and every hour.
/// Source: Kubernetes, "TLS bootstrapping"; kubeadm, "Token-based discovery with CA pinning".
public struct NodeJoin: Sendable {
  public struct Failure: CausedError, CustomStringConvertible {
    public var description: String
    public var cause: (any Error)?
  }

  enum Limits {
    static let pause: Duration = .milliseconds(200)
    /// A certificate with less of its life left is renewed.
    static let renewal = 0.3
    /// There is time for many more tries.
    static let renewalPatience: Duration = .seconds(30)
    /// How long Martlet's signer gets for the certificate of the port. It approves and signs at once, if it is there.
    static let servingPatience: Duration = .seconds(5)
    /// A token gets no certificate for the name of a ready node, and a stopped node stays ready for about a minute.
    /// A request is judged once, so a node that joins again repeats its request.
    static let rejoinInterval: Duration = .seconds(15)
    static let rejoinAttempts: Int = 5
    /// How long a person gets to approve a request with host names; kubelet's time.
    static let approvalPatience: Duration = .seconds(900)
    /// The longest pause between two looks at a request.
    static let longestPause: Duration = .seconds(2)
    /// How often the serving certificate is checked for the node's address.
    static let addressInterval: Duration = .seconds(5)
    static let selfSignedSeconds = 365 * 86_400
  }

  /// Where the node finds what it was given.
  public struct Credentials: Sendable {
    public var directory: String
    public var kubeconfig: String { directory + "/node.kubeconfig" }
    public var authority: String { directory + "/pki/ca.crt" }
    public var servingCertificate: String { directory + "/pki/node-serving.crt" }
    public var servingKey: String { directory + "/pki/node-serving.key" }
    var clientCertificate: String { directory + "/pki/node-client.crt" }
    var clientKey: String { directory + "/pki/node-client.key" }
  }

  /// How long a certificate is waited for; where no controllers run somebody must approve and sign it.
  public var patience: Duration = .seconds(300)
  /// How long the first certificate of the port is waited for, before the node signs one itself.
  public var servingTimeout: Duration = Limits.servingPatience
  /// Further API servers: the one of the join may be gone when a certificate is renewed.
  public var servers: @Sendable () -> [Kubeconfig.Server] = { [] }
  /// The node's address, for certificates that name hosts.
  public var address: String?
  /// Where a NAT leads to the node.
  public var externalAddresses: [String] = []
  /// Whether the port's certificate is asked of `kubernetes.io/kubelet-serving`, which a person must approve. Until then
  /// the node has one that it has signed itself.
  public var rotatesServerCertificates = false

  private let server: String
  private let token: String?
  private let authorityHash: String?
  private let nodeName: String
  private let credentials: Credentials
  private let logger: Logger
  private let writer: Writer = Writer()

  private final class Writer: Sendable {
    /// Whether the hourly renewal or a rotation is changing the files.
    let isBusy: Atomic<Bool> = Atomic(false)
  }

  /// - Parameters:
  ///   - server: `https://HOST:PORT`.
  ///   - token: nil once the node has its certificates.
  ///   - authorityHash: `sha256:` and 64 hexadecimal digits.
  ///   - directory: the node's own.
  public init(
    server: String, token: String?, authorityHash: String?, nodeName: String, directory: String,
    logger: Logger
  ) {
    self.server = server
    self.token = token
    self.authorityHash = authorityHash
    self.nodeName = nodeName
    credentials = Credentials(directory: directory)
    self.logger = logger
  }

  /// Replaces a client certificate that the cluster has revoked, with the token. The old one stays if that fails.
  public func replaceClientCertificate() async throws {
    guard let token else { throw Failure(description: "the node's certificate is revoked: \(Self.rejoin)") }
    let ca: String = try await authority()
    try await obtain(.client, by: try client(ca, "token: \(token)"), ca, for: patience)
    logger.info("joined again as {node}", metadata: ["node": "\(nodeName)"])
  }

  /// - Throws: ``Failure`` with what to do about it.
  public func run() async throws -> Credentials {
    try Disk.makeDirectories(credentials.directory + "/pki", mode: 0o700, isDurable: true)
    let authority = try await self.authority()
    let clientLife = life(credentials.clientCertificate, credentials.clientKey)
    if clientLife <= 0 {
      guard let token else { throw Failure(description: missingCertificate) }
      try await obtainClientCertificate(by: try client(authority, "token: \(token)"), authority)
      logger.info("joined as {node}", metadata: ["node": "\(nodeName)"])
    }
    if NodeFiles.text(credentials.authority) != authority || !hasKubeconfig {
      // Without the CA's file, only the node's certificate shows which cluster this directory belongs to.
      guard CABundle(authority).certificates.contains(where: { isSigned(credentials.clientCertificate, by: $0) })
      else { throw differentCluster }
      try trust(authority)
    }
    let own = try ownClient(authority)
    if clientLife > 0, clientLife < Limits.renewal { await renew(.client, by: own, authority) }
    if !rotatesServerCertificates, servingLife < Limits.renewal {
      let patience = servingLife > 0 && !isSelfSigned ? Limits.renewalPatience : servingTimeout
      do { try await obtain(.serving, by: own, authority, for: patience) } catch {
        try Task.checkCancellation()
        logger.notice(
          "{signer} has not signed the node's serving certificate", metadata: ["signer": "\(Purpose.serving.signer)"])
        logger.debug("{error}", metadata: ["msg": "no serving certificate", "error": "\(error)"])
      }
    }
    // One that the cluster has signed is kept nearly to its end: the signer may come back.
    if servingLife < (isSelfSigned ? Limits.renewal : Limits.renewal / 10) { try signServingCertificate() }
    return credentials
  }

  private func obtainClientCertificate(by client: APIClient, _ authority: String) async throws {
    if Disk.exists(credentials.kubeconfig) {
      logger.warning(
        "{certificate} or {key} is expired, damaged or missing; requesting a new certificate with the token",
        metadata: ["certificate": "\(credentials.clientCertificate)", "key": "\(credentials.clientKey)"])
      for _ in 0..<Limits.rejoinAttempts {
        let end: MonotonicTime = .now + Limits.rejoinInterval
        do { return try await obtain(.client, by: client, authority, for: Limits.rejoinInterval) } catch {
          // An earlier error is no timeout.
          if .now < end { throw error }
        }
      }
    }
    try await obtain(.client, by: client, authority, for: patience)
  }

  private static let rejoin: String =
    "run 'martlet token create --print-join-command' on a control-plane machine, and the printed command here"

  /// Why the node needs a token.
  private var missingCertificate: String {
    let path: String = credentials.clientCertificate
    guard Disk.exists(path) || Disk.exists(credentials.clientKey) else {
      return "\(nodeName) has no certificate yet: --token is needed ('martlet token create' makes one)"
    }
    guard let end = CABundle(NodeFiles.text(path) ?? "").certificates.first?.notValidAfter, end < Timestamp.now.date
    else { return "\(path) or \(credentials.clientKey) is missing or damaged: \(Self.rejoin)" }
    return "\(path) expired on \(end). If this machine's clock is right, \(Self.rejoin)"
  }

  private var servingLife: Double { life(credentials.servingCertificate, credentials.servingKey) }
  private var isSelfSigned: Bool {
    NodeFiles.text(credentials.servingCertificate).flatMap(CertificateText.selfSignedKeyHash) != nil
  }
  private var hasKubeconfig: Bool {
    NodeFiles.text(credentials.kubeconfig).flatMap { try? Kubeconfig(text: $0, directory: credentials.directory) }
      != nil
  }
  private var hosts: [String] { [nodeName] + (address.map { [$0] } ?? []) }

  private func signServingCertificate() throws {
    let (certificate, key) = try CertificateText.selfSigned(
      commonName: nodeName, hosts: hosts, seconds: Limits.selfSignedSeconds)
    try save(certificate, at: credentials.servingCertificate, key, at: credentials.servingKey)
    logger.info("the node uses a self-signed serving certificate")
  }

  /// Renews the certificates whenever it is time, until the task is cancelled. The files say what is valid.
  public func keepRenewed(every interval: Duration = .seconds(3_600)) async {
    while true {
      if rotatesServerCertificates, isSelfSigned || servingLife < Limits.renewal,
        let authority = NodeFiles.text(credentials.authority), let own = try? ownClient(authority)
      {
        await renew(.kubeletServing, by: own, authority, for: Limits.approvalPatience)
      }
      do { try await Task.pause(for: interval) } catch { return }
      do { try await exclusively { _ = try await run() } } catch {
        if Task.isCancelled { return }
        CertificateMetrics.countRenewalErrors(1, isClient: true)
        logger.warning("the node's certificates can't be renewed: {error}", metadata: ["error": "\(error)"])
      }
    }
  }

  /// Asks for a new serving certificate while the present one has no address of the node, until the task is cancelled.
  /// The signer adds only addresses at which the node answers, so a certificate from before the agent's start has none.
  public func keepAddressCertified() async {
    let eager = Backoff(first: Limits.addressInterval, last: .seconds(3_600))
    var pauses = eager
    while (try? await Task.pause(for: pauses.next())) != nil {
      guard !rotatesServerCertificates, lacksAddress, !isSelfSigned else {
        pauses = eager
        continue
      }
      try? await exclusively {
        guard let authority = NodeFiles.text(credentials.authority) else { return }
        let own = try ownClient(authority)
        defer { own.reconnect() }
        try await obtain(.serving, by: own, authority, for: Limits.servingPatience)
      }
    }
  }

  private var lacksAddress: Bool {
    guard let address, IPAddress.isGlobalUnicast(address),
      let leaf = CABundle(NodeFiles.text(credentials.servingCertificate) ?? "").certificates.first
    else { return false }
    let own = ([address] + externalAddresses).compactMap(CertificateAuthority.addressBytes)
    let names = (try? leaf.extensions.subjectAlternativeNames).map(Array.init) ?? []
    return !names.contains { if case .ipAddress(let named) = $0 { own.contains(Array(named.bytes)) } else { false } }
  }

  // MARK: Rotations

  /// Takes part in the rotations of `martlet certificate`, until the task is cancelled.
  public func followRotations(by client: APIClient, afterStep: @escaping @Sendable () async -> Void = {}) async {
    let files = SecretFiles(directory: credentials.directory + "/pki")
    await NodeOrderWatcher(nodeName: nodeName, files: files, client: client, logger: logger) { order in
      try await exclusively { try await carryOut(order, in: files) }
      await afterStep()
    }.run()
  }

  /// May be interrupted and repeated.
  private func carryOut(_ order: NodeOrder, in files: SecretFiles) async throws {
    let former = CABundle(try files.read("ca.crt") ?? "").addingHash(to: try files.read(CABundle.formerFile))
    try files.write(CABundle.formerFile, former)
    try trust(order.bundle)
    guard order.renews else { return }
    func isCurrent(_ path: String) -> Bool {
      CABundle(order.bundle).certificates.first.map { isSigned(path, by: $0) } == true
    }
    let own = try ownClient(order.bundle)
    defer { own.reconnect() }
    try await obtain(.client, by: own, order.bundle, for: Limits.renewalPatience)
    guard isCurrent(credentials.clientCertificate) else {
      throw Failure(description: "the controllers sign with a CA other than the cluster's")
    }
    if !rotatesServerCertificates {
      try await obtain(.serving, by: own, order.bundle, for: Limits.renewalPatience)
    } else if !isSelfSigned, !isCurrent(credentials.servingCertificate) {
      // Until a person approves the next request of `keepRenewed`.
      try signServingCertificate()
    }
  }

  private func exclusively(_ work: () async throws -> Void) async throws {
    while writer.isBusy.exchange(true, ordering: .acquiring) { try await Task.pause(for: Limits.pause) }
    defer { writer.isBusy.store(false, ordering: .releasing) }
    try await work()
  }

  // MARK: The authority

  private var differentCluster: Failure {
    Failure(
      description: "\(credentials.directory) belongs to a different cluster than \(server): use a different --data-dir")
  }

  private func isSigned(_ path: String, by issuer: Certificate) -> Bool {
    guard let leaf = CABundle(NodeFiles.text(path) ?? "").certificates.first else { return false }
    return issuer.publicKey.isValidSignature(leaf.signature, for: leaf)
  }

  private func trust(_ authority: String) throws {
    try write(authority, to: credentials.authority, mode: 0o644)
    let user = "\n    client-certificate: \(credentials.clientCertificate)\n    client-key: \(credentials.clientKey)"
    try write(
      ClusterDiscovery.kubeconfig(server: server, authority: authority, user: user), to: credentials.kubeconfig,
      mode: 0o600)
  }

  /// The authority's certificate: as it was kept, or as the server tells, proven by its hash.
  private func authority() async throws -> String {
    if let kept = NodeFiles.text(credentials.authority), !CABundle(kept).certificates.isEmpty {
      if let authorityHash, !CABundle(kept).hasOrHad(hash: authorityHash, directory: credentials.directory) {
        throw differentCluster
      }
      guard let end = CABundle(kept).certificates.first?.notValidAfter, end < Timestamp.now.date else { return kept }
      // A renewed CA has the same hash.
      guard token != nil, authorityHash != nil else {
        throw Failure(
          description: "\(credentials.authority) expired on \(end). If this machine's clock is right, run 'martlet "
            + "certificate renew-ca' on the control-plane machines, then a new join command here")
      }
    }
    guard let authorityHash else {
      if Disk.exists(credentials.clientKey) {
        throw Failure(description: "\(credentials.authority) is missing or damaged: \(Self.rejoin)")
      }
      throw Failure(
        description:
          """
          the cluster's CA isn't known yet: --ca-cert-hash is needed ('martlet token create --print-join-command' \
          prints it)
          """)
    }
    guard let address = Kubeconfig.Server(url: server) else {
      throw Failure(description: "\(server) is not an https URL")
    }
    return try await ClusterDiscovery(server: address).authority(hash: authorityHash)
  }

  private func client(_ authority: String, _ user: String) throws -> APIClient {
    let text = ClusterDiscovery.kubeconfig(server: server, authority: authority, user: "\n    \(user)")
    var configuration = try Kubeconfig(text: text, directory: "")
    configuration.servers += servers().filter { !configuration.servers.contains($0) }
    return try APIClient(configuration, userAgent: "martlet-node")
  }

  private func ownClient(_ authority: String) throws -> APIClient {
    try client(
      authority, "client-certificate: \(credentials.clientCertificate)\n    client-key: \(credentials.clientKey)")
  }

  // MARK: Certificates

  private enum Purpose {
    case client, serving, kubeletServing

    var signer: String {
      switch self {
      case .client: "kubernetes.io/kube-apiserver-client-kubelet"
      case .serving: "martlet.io/node-serving"
      case .kubeletServing: "kubernetes.io/kubelet-serving"
      }
    }
    var usages: Value {
      ["digital signature", self == .client ? "client auth" : "server auth"]
    }
    var prefix: String { self == .client ? "node-csr-" : "node-serving-" }
  }

  private func life(_ certificate: String, _ key: String) -> Double {
    completeRenewal(certificate, key)
    guard let certificate = NodeFiles.text(certificate), let key = NodeFiles.text(key) else { return 0 }
    return CertificateText.life(
      certificatePEM: certificate, keyPEM: key, secondsSinceEpoch: Timestamp.wallClock().secondsSinceEpoch)
  }

  private func renew(
    _ purpose: Purpose, by client: APIClient, _ authority: String, for patience: Duration = Limits.renewalPatience
  ) async {
    do {
      try await obtain(purpose, by: client, authority, for: patience)
      logger.info("renewed the node's certificate", metadata: ["signer": "\(purpose.signer)"])
    } catch {
      if Task.isCancelled { return }
      CertificateMetrics.countRenewalErrors(1, isClient: purpose == .client)
      logger.warning("the certificate could not be renewed and will expire: {error}", metadata: ["error": "\(error)"])
    }
  }

  private static let nextKey = ".new"

  /// Puts a new key in its place where only its certificate has come there.
  private func completeRenewal(_ certificatePath: String, _ keyPath: String) {
    guard let certificate = NodeFiles.text(certificatePath), let next = NodeFiles.text(keyPath + Self.nextKey),
      CertificateText.life(certificatePEM: certificate, keyPEM: next, secondsSinceEpoch: 0) > 0
    else { return }
    rename(keyPath + Self.nextKey, keyPath)
  }

  private func obtain(
    _ purpose: Purpose, by client: APIClient, _ authority: String, for patience: Duration
  ) async throws {
    let (request, key) = try SigningRequest.make(
      commonName: "system:node:\(nodeName)", organizations: ["system:nodes"],
      hosts: purpose == .kubeletServing ? hosts : [])
    let made: Value
    do {
      made = try await client.create(
        .certificateSigningRequests,
        [
          "apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest",
          "metadata": ["generateName": Value(purpose.prefix)],
          "spec": [
            "request": Value(Base64.encode(request.utf8)), "signerName": Value(purpose.signer),
            "usages": purpose.usages,
          ],
        ])
    } catch let error as StatusError where error.code == 401 {
      throw Failure(
        description: "\(server) doesn't know the token, or it has expired: 'martlet token create' makes one")
    }
    let name = made["metadata"]["name"].string ?? ""
    let certificate = try await wait(for: name, by: client, patience)
    let (certificatePath, keyPath) =
      purpose == .client
      ? (credentials.clientCertificate, credentials.clientKey)
      : (credentials.servingCertificate, credentials.servingKey)
    if purpose == .client {
      // Only now: a join that fails leaves the directory free for any cluster.
      try trust(authority)
    }
    try save(certificate, at: certificatePath, key, at: keyPath)
  }

  private func save(_ certificate: String, at certificatePath: String, _ key: String, at keyPath: String) throws {
    // The old key is good until the new certificate is there; `completeRenewal` ends what stops in between.
    try write(key, to: keyPath + Self.nextKey, mode: 0o600)
    try write(certificate, to: certificatePath, mode: 0o644)
    guard rename(keyPath + Self.nextKey, keyPath) == 0 else { throw SystemError("rename", keyPath) }
  }

  private func wait(
    for name: String, by client: APIClient, _ patience: Duration
  ) async throws -> String {
    let deadline = MonotonicTime.now + patience
    var hasTold = false
    var pauses = Backoff(first: Limits.pause, last: max(Limits.pause, min(patience / 100, Limits.longestPause)))
    while MonotonicTime.now < deadline {
      let request = try await client.get(.certificateSigningRequests, name: name)
      if let text = request["status"]["certificate"].string, let bytes = Base64.decode(text),
        !bytes.isEmpty
      {
        return String(decoding: bytes, as: UTF8.self)
      }
      for condition in request["status"]["conditions"].elements
      where ["Denied", "Failed"].contains(condition["type"].string) {
        throw Failure(
          description: "the certificate request \(name) was refused: "
            + (condition["message"].string ?? "no reason was given"))
      }
      if !hasTold {
        hasTold = true
        logger.info(
          "waiting for the certificate request {name} to be approved and signed", metadata: ["name": "\(name)"])
      }
      try await Task.pause(for: pauses.next())
    }
    throw Failure(
      description: "the certificate request \(name) was not signed in time. Either the name \(nodeName) is taken by a "
        + "ready node (give another --node-name, or 'kubectl delete node \(nodeName)' if that one is gone), or no "
        + "controllers run. 'kubectl get csr \(name)' shows the request, 'kubectl certificate approve' approves it")
  }

  private func write(_ text: String, to path: String, mode: mode_t) throws {
    try Disk.write(Array(text.utf8), to: path, mode: mode, isDurable: true)
  }
}
