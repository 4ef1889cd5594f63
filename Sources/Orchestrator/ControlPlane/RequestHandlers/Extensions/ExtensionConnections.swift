import HTTP1Client
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import Primitives
import Synchronization
import TLSTrust

/// Connections to programs that extend this server: webhooks, and servers of other API groups. All speak HTTPS.
///
/// Connections are kept for the next requests.
package final class ExtensionConnections: Sendable {
  enum Limits {
    /// Addresses of a Service that are tried for one request.
    static let addresses = 3
    /// Servers to which connections are kept. Pods come and go, and their addresses with them.
    static let servers = 256
  }

  /// Everything that makes a connection what it is.
  private struct Server: Hashable {
    var address: ServiceEndpoints.Address
    /// In the certificate.
    var name: String
    var authority: String
    var isVerified: Bool
    /// How long it may take to connect.
    var timeout: Duration
    var login: WebhookLogin?
  }

  private struct State {
    var pools: [Server: HTTPConnectionPool] = [:]
    /// What this server shows; nil for nothing.
    var credential: ClusterPKI.Credential?
  }

  private let endpoints: ServiceEndpoints
  private let random: @Sendable () -> RandomSource
  private let state: Mutex<State>

  /// - Parameter random: for the choice among a Service's pods.
  package init(
    _ endpoints: ServiceEndpoints, credential: ClusterPKI.Credential? = nil,
    random: @escaping @Sendable () -> RandomSource
  ) {
    self.endpoints = endpoints
    self.random = random
    state = Mutex(State(credential: credential))
  }

  /// Shows another certificate from now on.
  package func replaceCredential(by credential: ClusterPKI.Credential) {
    let old = state.withLock { state in
      defer { state = State(credential: credential) }
      return state.pools.values
    }
    for pool in old { pool.close() }
  }

  /// Sends a request to one of the addresses behind a URL, and where nobody is there, to the next one. Together they
  /// may take as long to connect as the answer may take to begin.
  ///
  /// - Parameter isRepeatable: whether a request that a closing connection swallowed may be sent again.
  package func send(
    _ request: OutgoingRequest, to place: ExtensionAddress, timeout: Duration, isRepeatable: Bool
  ) async throws -> IncomingResponse {
    let (target, found) = try addresses(of: place)
    var addresses = found
    var request = request
    if place.service != nil { request.headers.append(("host", "\(target.host):\(target.port)")) }
    if target.isSecure, let text = place.login?.authorization { request.headers.append(("authorization", text)) }
    let connectTimeout = timeout / addresses.count
    while true {
      let server = Server(
        address: addresses.removeFirst(), name: target.host, authority: place.authority,
        isVerified: place.isVerified, timeout: connectTimeout, login: place.login)
      do {
        return try await pool(of: server).send(
          request, headTimeout: TimeAmount(timeout), isRepeatable: isRepeatable)
      } catch let error as HTTPClientError where error.code == .cannotConnect && !addresses.isEmpty {
        continue
      }
    }
  }

  /// Where a program may be reached: at a URL's host, or at some of a Service's pods.
  private func addresses(
    of place: ExtensionAddress
  ) throws -> (target: HTTPTarget, addresses: [ServiceEndpoints.Address]) {
    guard let target = place.target else { throw WebhookFailure("invalid URL") }
    guard let service = place.service else {
      return (target, [ServiceEndpoints.Address(host: target.host, port: target.port)])
    }
    var random = random()
    let ready = try endpoints.addresses(of: service.name, in: service.namespace, port: target.port)
    return (target, Array(ready.shuffled(using: &random).prefix(Limits.addresses)))
  }

  /// Asks a program to leave HTTP, at one of its addresses.
  func upgrade(
    _ head: HTTPRequestHead, to place: ExtensionAddress, timeout: Duration
  ) async throws -> NodeUpgradeAnswer {
    let (target, addresses) = try addresses(of: place)
    var head = head
    head.headers.replaceOrAdd(name: "host", value: "\(target.host):\(target.port)")
    let server = Server(
      address: addresses[0], name: target.host, authority: place.authority, isVerified: place.isVerified,
      timeout: timeout)
    let context = try TLSContext(Self.configuration(for: server, state.withLock { $0.credential }))
    return try await NodeConnector.upgrade(
      head, host: server.address.host, port: server.address.port, tls: context, serverName: server.name, node: nil,
      group: .singleton)
  }

  private func pool(of server: Server) throws -> HTTPConnectionPool {
    let (known, credential) = state.withLock { ($0.pools[server], $0.credential) }
    if let known { return known }
    var settings = HTTPConnectionPool.Settings(
      host: server.address.host, port: server.address.port, tls: try Self.configuration(for: server, credential))
    settings.serverName = server.name
    settings.connectTimeout = TimeAmount(server.timeout)
    let new = try HTTPConnectionPool(settings: settings)
    return state.withLock { state in
      // Another request may have been faster.
      if let known = state.pools[server] { return known }
      if state.pools.count >= Limits.servers {
        for old in state.pools.values { old.close() }
        state.pools = [:]
      }
      state.pools[server] = new
      return new
    }
  }

  private static func configuration(
    for server: Server, _ credential: ClusterPKI.Credential?
  ) throws -> TLSConfiguration {
    var tls: TLSConfiguration = try .client(trusting: server.authority, protocols: ["http/1.1"])
    if !server.isVerified { tls.certificateVerification = .none }
    if let credential { try tls.present(certificate: credential.certificatePEM, key: credential.keyPEM) }
    try server.login?.present(in: &tls)
    return tls
  }
}
