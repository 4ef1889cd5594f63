import EtcdTransport
import TextFiles

extension Etcd {
  /// Whom a client calls, and how. The names are those of etcd's own client.
  public struct Configuration: Sendable {
    /// Where members listen: `http://10.0.0.1:2379`, `https://store:2379`, `[::1]:2379`, `unix:///run/etcd.sock`.
    ///
    /// The port may be left out, and so may the scheme: it is `https` where there is ``tls``, else `http`. Each client
    /// begins with one of them at random.
    public var endpoints: [String]
    /// Certificates for `https` endpoints. Nil: the system's authorities count.
    public var tls: TLS?
    /// Logs in with this name, and again whenever the login has run out. No effect where the store asks nobody.
    public var username: String?
    public var password: String?
    /// For one attempt to connect to one endpoint.
    public var dialTimeout: Duration = .seconds(2)
    /// For one request, over all endpoints. ``Etcd/requestTimeout`` changes it later.
    public var requestTimeout: Duration = .seconds(5)
    /// After this time without a byte of an answer a member counts as frozen, and the next is asked.
    public var silenceTimeout: Duration = .seconds(3)

    public init(endpoints: [String] = ["http://127.0.0.1:2379"]) { self.endpoints = endpoints }
  }

  /// How connections to `https` endpoints are secured.
  public struct TLS: Sendable {
    /// A certificate or key: its PEM text, or the file that has it.
    public enum Source: Sendable {
      case pem(String)
      /// Read anew for each connection, so that renewed certificates come into use.
      case file(String)

      fileprivate func text() throws(EtcdClientError) -> String {
        switch self {
        case .pem(let text): return PEM.normalized(text)
        case .file(let path):
          do { return try TextFile.readPEM(path) } catch {
            throw EtcdClientError(.invalidConfiguration, "\(error.path) can't be read: \(error.reason)")
          }
        }
      }
    }

    /// The authorities that may vouch for a server. Nil: the system's.
    public var trustedCA: Source?
    /// The client's own certificate and its key, where the store asks for them.
    public var certificate: Source?
    public var key: Source?
    /// The name that the server's certificate must be for, where it isn't the endpoint's.
    public var serverName: String?
    /// Takes whatever certificate a server shows: for trying out, never for data.
    public var insecureSkipVerify = false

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
      tls.serverName = serverName
      tls.verifiesServer = !insecureSkipVerify
      do { _ = try tls.configuration(for: []) } catch {
        throw EtcdClientError(.invalidConfiguration, "certificate or key can't be used: \(error)")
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
    // Files that are missing or no certificates show now, not as a server that can't be reached.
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
