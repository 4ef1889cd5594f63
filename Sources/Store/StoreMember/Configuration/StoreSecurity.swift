import EtcdServer
import Primitives
import TransportSecurity

/// A member's TLS and authentication. By default it has neither.
public struct StoreSecurity: Sendable {
  public var authTokens: AuthTokenSettings = .simple
  /// How long a simple token lives after its last use.
  public var tokenLifetime: Duration = .seconds(300)
  public var bcryptCost: Int = 10
  public var clients: TLSOptions = TLSOptions()
  public var peers: TLSOptions = TLSOptions()
  /// `--client-cert-auth`: a client's certificate names its user.
  public var namesUsersByCertificate: Bool = false
  /// `--set-member-localaddr`: a member with a peer certificate calls from the address that it advertises.
  public var callsFromAdvertisedAddress: Bool = false
  public var selfSignedYears: Int = 1
  /// Empty where all clients are equal, as in etcd.
  public var protectedPrefixes: [[UInt8]] = []
  public var trustedUsers: Set<UInt32> = []
  public var webAccess: WebAccess = WebAccess()

  public init() {
    // Proxies offer both protocols for any traffic, and gRPC needs HTTP/2. Everything else is served over either.
    clients.applicationProtocols = ["h2", "http/1.1"]
    peers.checksCallerAddress = true
  }

  /// Checks that URLs that ask for TLS can have it.
  ///
  /// - Returns: warnings about settings that should be changed.
  public func check(clientURLs: [Endpoint], peerURLs: [Endpoint]) throws -> [String] {
    for (urls, options, flags) in [
      (clientURLs, clients, "--cert-file and --key-file, or --auto-tls"),
      (peerURLs, peers, "--peer-cert-file and --peer-key-file, or --peer-auto-tls"),
    ] {
      if let url = urls.first(where: \.isTLS), !options.hasCertificate, !options.isSelfSigned {
        throw UsageFailure("https:// URLs need a certificate (\(url.url)): give \(flags)")
      }
    }
    try Self.checkDemands(of: clients, clientURLs, "--client-cert-auth and --trusted-ca-file", "--auto-tls")
    try Self.checkDemands(of: peers, peerURLs, "--peer-client-cert-auth and --peer-trusted-ca-file", "--peer-auto-tls")
    guard protectedPrefixes.isEmpty || peers.verifiesClients || !peerURLs.contains(where: \.isTLS) else {
      throw UsageFailure("--protected-prefixes with https:// peer URLs needs --peer-trusted-ca-file")
    }
    guard !clients.allowedCommonNames.isEmpty, !clients.verifiesClients else { return [] }
    let reason = Self.unasked(["--client-cert-allowed-cn"])
    // Without TLS no client can present a certificate, so etcd never checked the name either.
    if clientURLs.contains(where: \.isTLS) { throw UsageFailure(reason) }
    return [reason]
  }

  /// Rejects client certificate flags that would have no effect. etcd starts with such flags and admits every client.
  private static func checkDemands(
    of options: TLSOptions, _ urls: [Endpoint], _ flags: String, _ selfSignedFlag: String
  ) throws {
    guard options.requiresClientCertificate || options.trustedCAFile != nil else { return }
    guard urls.contains(where: \.isTLS) else {
      throw UsageFailure("\(flags) don't protect http:// URLs: use https:// URLs, or remove them")
    }
    guard !options.isSelfSigned else {
      throw UsageFailure("\(flags) have no effect with \(selfSignedFlag): give a certificate, or remove them")
    }
  }

  public static func unasked(_ flags: [String]) -> String {
    "\(flags.joined(separator: ", ")) need client certificates, but none are requested: give a trusted CA file too"
  }
}
