import EtcdServer
import Primitives
import StoreMember
import TransportSecurity

extension StoreSecurity {
  init(_ flags: StoreSecurityFlags) throws {
    self.init()
    do { authTokens = try AuthTokenSettings(flag: flags.authToken) } catch {
      throw UsageFailure(cause: error)
    }
    guard (1...1_000_000_000).contains(flags.authTokenTtl) else {
      throw UsageFailure("--auth-token-ttl must be 1 to 1000000000 (seconds)")
    }
    tokenLifetime = .seconds(Int64(flags.authTokenTtl))
    guard (4...31).contains(flags.bcryptCost) else {
      throw UsageFailure("--bcrypt-cost must be 4 to 31")
    }
    bcryptCost = flags.bcryptCost
    namesUsersByCertificate = flags.clientCertAuth
    guard (1...100).contains(flags.selfSignedCertValidity) else {
      throw UsageFailure("--self-signed-cert-validity must be 1 to 100 (years)")
    }
    selfSignedYears = flags.selfSignedCertValidity
    protectedPrefixes = flags.protectedPrefixes.commaSeparated.map { Array($0.utf8) }
    trustedUsers = Set(
      try flags.trustedUids.commaSeparated.map { text in
        guard let user = UInt32(text) else { throw UsageFailure("--trusted-uids: '\(text)' is not a numeric user id") }
        return user
      })
    guard trustedUsers.isEmpty || !protectedPrefixes.isEmpty else {
      throw UsageFailure("--trusted-uids needs --protected-prefixes: without them every user is trusted")
    }

    try Self.setShared(flags, in: &clients)
    try Self.setShared(flags, in: &peers)
    try clients.setFiles(flags.certFile, flags.keyFile, "--cert-file", "--key-file")
    clients.trustedCAFile = flags.trustedCaFile.nilIfEmpty
    clients.requiresClientCertificate = flags.clientCertAuth
    clients.revocationFile = flags.clientCrlFile.nilIfEmpty
    clients.allowedCommonNames = flags.clientCertAllowedCn.commaSeparated
    clients.allowedHostnames = flags.clientCertAllowedHostname.commaSeparated
    clients.isSelfSigned = flags.autoTls && !clients.hasCertificate

    try peers.setFiles(
      flags.peerCertFile, flags.peerKeyFile, "--peer-cert-file", "--peer-key-file")
    guard flags.peerClientCertFile.isEmpty == flags.peerClientKeyFile.isEmpty else {
      throw UsageFailure("--peer-client-cert-file and --peer-client-key-file must be given together")
    }
    peers.clientCertificateFile = flags.peerClientCertFile.nilIfEmpty
    peers.clientKeyFile = flags.peerClientKeyFile.nilIfEmpty
    peers.trustedCAFile = flags.peerTrustedCaFile.nilIfEmpty
    peers.requiresClientCertificate = flags.peerClientCertAuth
    peers.revocationFile = flags.peerCrlFile.nilIfEmpty
    peers.allowedCommonNames = flags.peerCertAllowedCn.commaSeparated
    peers.allowedHostnames = flags.peerCertAllowedHostname.commaSeparated
    for (options, prefix) in [(clients, "client"), (peers, "peer")]
    where !options.allowedCommonNames.isEmpty && !options.allowedHostnames.isEmpty {
      throw UsageFailure(
        "--\(prefix)-cert-allowed-cn and --\(prefix)-cert-allowed-hostname are mutually exclusive")
    }
    peers.checksCallerAddress = !flags.peerSkipClientSanVerification
    callsFromAdvertisedAddress = flags.setMemberLocaladdr
    peers.isSelfSigned = flags.peerAutoTls && !peers.hasCertificate
    for (options, names, flags) in [
      (clients, clients.allowedHostnames, ["--client-crl-file", "--client-cert-allowed-hostname"]),
      (
        peers, peers.allowedCommonNames + peers.allowedHostnames,
        ["--peer-crl-file", "--peer-cert-allowed-cn", "--peer-cert-allowed-hostname"]
      ),
    ]
    where !options.verifiesClients && (options.revocationFile != nil || !names.isEmpty) {
      throw UsageFailure(Self.unasked(flags))
    }
  }

  private static func setShared(_ flags: StoreSecurityFlags, in options: inout TLSOptions) throws {
    func version(_ flag: String, _ value: String) throws -> TLSOptions.Version? {
      if value.isEmpty { return nil }
      guard let version = TLSOptions.Version(rawValue: value) else {
        throw UsageFailure("\(flag) must be TLS1.2 or TLS1.3, not '\(value)'")
      }
      return version
    }
    options.minimumVersion = try version("--tls-min-version", flags.tlsMinVersion) ?? .tls12
    options.maximumVersion = try version("--tls-max-version", flags.tlsMaxVersion)
    guard options.minimumVersion == .tls12 || options.maximumVersion != .tls12 else {
      throw UsageFailure("--tls-min-version must not be above --tls-max-version")
    }
    options.cipherSuites = flags.cipherSuites.commaSeparated
    guard options.cipherSuites.isEmpty || options.minimumVersion == .tls12 else {
      throw UsageFailure(
        "--cipher-suites cannot be chosen with --tls-min-version TLS1.3, whose suites are fixed")
    }
    do { try options.checkCipherSuites() } catch { throw UsageFailure("--cipher-suites", cause: error) }
  }
}

extension WebAccess {
  /// - Parameters:
  ///   - isClosed: whether the defaults keep web pages out, instead of being etcd's.
  ///   - ownHosts: the hosts in the member's client URLs.
  init(_ flags: StoreSecurityFlags, isClosed: Bool, ownHosts: [String]) throws {
    let origins: [String] = flags.cors.commaSeparated
    let hosts: [String] = flags.hostWhitelist.commaSeparated
    if let wrong = origins.first(where: { $0 != "*" && $0.firstRange(of: "://") == nil }) {
      throw UsageFailure("--cors: '\(wrong)' is not an origin such as https://example.com:8443")
    }
    if isClosed {
      self.init(origins: origins, hosts: hosts + ownHosts + ["localhost"], allowsAddresses: true)
    } else {
      self.init(origins: origins.isEmpty ? ["*"] : origins, hosts: hosts.isEmpty ? ["*"] : hosts)
    }
  }
}

extension TLSOptions {
  fileprivate mutating func setFiles(
    _ certificate: String, _ key: String, _ certificateFlag: String, _ keyFlag: String
  ) throws {
    guard certificate.isEmpty == key.isEmpty else {
      throw UsageFailure("\(certificateFlag) and \(keyFlag) must be given together: one is missing")
    }
    certificateFile = certificate.nilIfEmpty
    keyFile = key.nilIfEmpty
  }
}
