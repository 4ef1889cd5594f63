import ArgumentParser

/// The flags of `martlet store` that say who may do what, and how connections are secured.
struct StoreSecurityFlags: ParsableArguments {
  @Option(
    help: """
      Type of authentication token: 'simple', or 'jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m'.
      """)
  var authToken = "simple"

  @Option(help: "Seconds of inactivity after which a simple token expires.")
  var authTokenTtl: UInt64 = 300

  @Option(help: "bcrypt cost factor for password hashes, 4 to 31.")
  var bcryptCost = 10

  @Option(
    help: """
      Key prefixes, separated by commas, that only trusted clients can access. The store trusts three kinds of \
      clients: processes of root that run outside of pods, processes of the store's own user, and clients with a \
      certificate. With this flag, only trusted clients can administer the store.
      """)
  var protectedPrefixes: String = ""

  @Option(help: "Additional users that can access --protected-prefixes: numeric ids, separated by commas.")
  var trustedUids: String = ""

  // MARK: The client port

  @Option(help: "Certificate (PEM) for https:// client URLs.")
  var certFile = ""

  @Option(help: "Key (PEM) of --cert-file.")
  var keyFile = ""

  @Option(help: "CA bundle that verifies client certificates; clients are asked to present one.")
  var trustedCaFile = ""

  @Option(help: "Require client certificates; a certificate's common name is the user name.")
  var clientCertAuth = false

  @Option(help: "Revoked client certificates (PEM or DER).")
  var clientCrlFile = ""

  @Option(help: "Common names that clients' certificates may have, separated by commas.")
  var clientCertAllowedCn = ""

  @Option(help: "Host names, separated by commas; a client certificate must be valid for one of them.")
  var clientCertAllowedHostname = ""

  @Option(help: "Generate a self-signed certificate for https:// client URLs.")
  var autoTls = false

  @Option(
    help: """
      Origins of the web pages that may use the store, separated by commas, or '*' for all (default: all, but none in \
      'martlet up').
      """)
  var cors: String = ""

  @Option(
    help: """
      Host names that HTTP requests without TLS may be addressed to, separated by commas, or '*' for all (default: \
      all). The store of 'martlet up' accepts only these names, IP addresses, localhost and the names in its URLs.
      """)
  var hostWhitelist: String = ""

  // MARK: The peer port

  @Option(help: "Certificate (PEM) for https:// peer URLs.")
  var peerCertFile = ""

  @Option(help: "Key (PEM) of --peer-cert-file.")
  var peerKeyFile = ""

  @Option(help: "Certificate for connections to other members (default: --peer-cert-file).")
  var peerClientCertFile = ""

  @Option(help: "Key of --peer-client-cert-file.")
  var peerClientKeyFile = ""

  @Option(help: "CA bundle that verifies peer certificates.")
  var peerTrustedCaFile = ""

  @Option(help: "Require the other members to present client certificates.")
  var peerClientCertAuth = false

  @Option(help: "Revoked certificates of members (PEM or DER).")
  var peerCrlFile = ""

  @Option(help: "Common names that other members' certificates may have, separated by commas.")
  var peerCertAllowedCn = ""

  @Option(help: "Allowed host names; a peer certificate must be valid for one of them.")
  var peerCertAllowedHostname = ""

  @Option(help: "Admit a peer whose certificate names other addresses or hosts than the one that it calls from.")
  var peerSkipClientSanVerification: Bool = false

  @Option(help: "With a peer certificate, call the other members from the address in --initial-advertise-peer-urls.")
  var setMemberLocaladdr: Bool = false

  @Option(help: "Generate a self-signed certificate for https:// peer URLs.")
  var peerAutoTls = false

  // MARK: Both

  @Option(help: "Years that certificates made by --auto-tls and --peer-auto-tls are valid.")
  var selfSignedCertValidity = 1

  @Option(help: "TLS 1.2 cipher suites, separated by commas (default: the TLS library's).")
  var cipherSuites = ""

  @Option(help: "Minimum TLS version: TLS1.2 or TLS1.3.")
  var tlsMinVersion = "TLS1.2"

  @Option(help: "Maximum TLS version: TLS1.2 or TLS1.3 (default: the newest supported).")
  var tlsMaxVersion = ""
}
