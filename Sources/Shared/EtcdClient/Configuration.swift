import EtcdTransport
import TextFiles

extension Etcd {
  /// The endpoints, credentials and timeouts of a client.
  ///
  ///     var configuration = Etcd.Configuration(endpoints: ["https://10.0.0.1:2379"])
  ///     configuration.tls = Etcd.TLS(trustedCA: .file("ca.crt"))
  ///     let etcd = try Etcd(configuration)
  public struct Configuration: Sendable {
    /// The members' client URLs, such as `http://10.0.0.1:2379`, `[::1]:2379` or `unix:///run/etcd.sock`.
    ///
    /// The port and scheme are optional. The scheme defaults to `https` if ``tls`` is set, otherwise to `http`. Each
    /// client starts with a random endpoint.
    public var endpoints: [String]
    /// The TLS settings for `https` endpoints, or `nil` to trust the system's CAs.
    public var tls: TLS?
    /// The user to authenticate as.
    ///
    /// The client logs in again when its token expires. This has no effect if the cluster has authentication disabled.
    public var username: String?
    /// The password of ``username``. Setting a password without a username is an error.
    public var password: String?
    /// The timeout for one connection attempt to one endpoint. It grows up to fourfold while all endpoints exceed it.
    public var dialTimeout: Duration = .seconds(2)
    /// The initial timeout for one request, including retries on other endpoints.
    public var requestTimeout: Duration = .seconds(5)
    /// How long a member may send no response data before the client fails over to the next endpoint.
    ///
    /// A response that still arrives from the first member is used.
    public var silenceTimeout: Duration = .seconds(3)

    /// Creates a configuration with default timeouts and no credentials.
    public init(endpoints: [String] = ["http://127.0.0.1:2379"]) { self.endpoints = endpoints }
  }

  /// The TLS settings for `https` endpoints.
  public struct TLS: Sendable {
    /// The source of a PEM-encoded certificate or key.
    public enum Source: Sendable {
      /// PEM text.
      case pem(String)
      /// The path of a PEM file, which is read for each connection to pick up renewed certificates.
      case file(String)

      fileprivate func text() throws(EtcdClientError) -> String {
        switch self {
        case .pem(let text): return PEM.normalized(text)
        case .file(let path):
          do { return try TextFile.readPEM(path) } catch {
            throw EtcdClientError(.invalidConfiguration, "\(error.path) can't be read: \(error.reason)", cause: error)
          }
        }
      }
    }

    /// The CA certificates that verify servers, or `nil` for the system's CAs.
    public var trustedCA: Source?
    /// The client certificate for mutual TLS. Requires ``key``.
    public var certificate: Source?
    /// The private key of ``certificate``.
    public var key: Source?
    /// The name to verify in the server's certificate, or `nil` for the endpoint's host.
    public var serverName: String?
    /// Whether to accept any server certificate. This is insecure; use it only for testing.
    public var insecureSkipVerify = false

    /// Creates TLS settings. Pass both `certificate` and `key`, or neither.
    public init(trustedCA: Source? = nil, certificate: Source? = nil, key: Source? = nil) {
      self.trustedCA = trustedCA
      self.certificate = certificate
      self.key = key
    }

    fileprivate func read() throws(EtcdClientError) -> HTTP2Transport.TLS {
      guard (certificate == nil) == (key == nil) else {
        throw EtcdClientError(.invalidConfiguration, "a client certificate and its key must be given together")
      }
      var tls = HTTP2Transport.TLS(
        roots: try trustedCA?.text() ?? "", certificate: try certificate?.text(), key: try key?.text())
      guard trustedCA == nil || !tls.roots.isEmpty else {
        throw EtcdClientError(.invalidConfiguration, "the trusted CA is empty")
      }
      tls.serverName = serverName
      tls.verifiesServer = !insecureSkipVerify
      do { _ = try tls.configuration(for: []) } catch {
        throw EtcdClientError(.invalidConfiguration, "certificate or key can't be used: \(error)", cause: error)
      }
      return tls
    }
  }
}

extension Etcd.Configuration {
  func makeStoreClient() throws(EtcdClientError) -> StoreClient {
    guard !endpoints.isEmpty else { throw EtcdClientError(.invalidConfiguration, "no endpoint is given") }
    var members: [StoreClient.Endpoint] = []
    for text in endpoints {
      guard var member = StoreClient.Endpoint(text) else {
        throw EtcdClientError(
          .invalidConfiguration, "\"\(text)\" is not a valid endpoint: expected a URL such as http://10.0.0.1:2379")
      }
      if tls != nil, !text.contains("://") { member.isSecure = true }
      members.append(member)
    }
    // Read the TLS files now, so that a missing or invalid file isn't reported later as an unreachable server.
    let tls = tls ?? Etcd.TLS()
    _ = try tls.read()
    var login: Login?
    if let username {
      login = Login(username: username, password: password ?? "")
    } else if password != nil {
      throw EtcdClientError(.invalidConfiguration, "a password is given, but no username")
    }
    var limits = StoreClient.Limits()
    limits.connectTimeout = dialTimeout
    limits.requestTimeout = requestTimeout
    limits.attemptTimeout = silenceTimeout
    return StoreClient(
      endpoints: members, first: .random(in: members.indices), limits: limits
    ) { [login] (endpoint, timeout) async throws(StoreError) in
      let transport = try await HTTP2Transport.connect(to: endpoint, timeout: timeout) { try tls.read() }
      guard let login else { return transport }
      return try await AuthenticatedTransport(transport, login)
    }
  }
}
