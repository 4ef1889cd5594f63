import HTTP1Client
import HostEnvironment
import NIOCore
import Primitives
import Synchronization

/// The API servers that a client knows: asks one of them until it fails, then the next.
///
/// All API servers of a cluster serve the same store, so whichever answers will do, and a watch goes on at another
/// one from the revision that it had seen. A request that a server may have processed isn't sent to a second one,
/// unless it only reads. With a server that failed go all connections to it: one that hangs would leave its
/// watches silent for as long as they last. But a server that is still ready keeps its watches, because the request may
/// have been at fault: it may be too long, or wait for a dead webhook.
final class ServerPool: Sendable {
  enum Limits {
    /// How long a server has to begin its answer.
    static let patience = TimeAmount.seconds(60)
    /// The same where there are others to turn to.
    static let patienceAmongSeveral = TimeAmount.seconds(10)
    /// How long a response may bring nothing. Servers send each watch a bookmark once a minute.
    static let silence: TimeAmount = .seconds(75)
    /// How long a server has to say that it is ready again, and in how many bytes.
    static let probe = TimeAmount.seconds(2)
    static let probeBytes = 64 << 10
    /// How long requests may go on at a healthy server that is left. Then its watches are cut.
    static let drain = TimeAmount.seconds(3)
    /// More than all workers of the controller manager use at once: a handshake costs as much as several requests.
    static let idleConnections = 256
  }

  private struct State {
    var pools: [any HTTPTransport]
    var current = 0
    /// With the credentials that the plug-in printed last, if there is one.
    var configuration: Kubeconfig
    var credentials: ExecCredentialCache?
  }
  private let state: Mutex<State>
  private let patience: TimeAmount?
  private let connect: APIClient.Connect
  private let watchdog: ServerWatchdog

  /// - Parameter patience: how long a server has to begin its answer; nil for ``Limits``.
  /// - Throws: if the certificates or keys can't be used.
  init(
    _ configuration: Kubeconfig, patience: TimeAmount? = nil,
    connect: @escaping APIClient.Connect = { try HTTPConnectionPool(settings: $0) }
  ) throws {
    self.connect = connect
    state = Mutex(try Self.state(configuration, connect))
    self.patience = patience
    watchdog = ServerWatchdog(timeout: Duration(patience ?? Limits.patienceAmongSeveral))
  }

  private static func state(_ configuration: Kubeconfig, _ connect: APIClient.Connect) throws -> State {
    State(
      pools: try pools(configuration, connect), configuration: configuration,
      credentials: configuration.plugin.map { ExecCredentialCache($0) })
  }

  private static func pools(_ configuration: Kubeconfig, _ connect: APIClient.Connect) throws -> [any HTTPTransport] {
    let tls = try configuration.tlsConfiguration()
    return try configuration.servers.map {
      var settings = HTTPConnectionPool.Settings(host: $0.host, port: $0.port, tls: tls)
      settings.idleConnections = Limits.idleConnections
      settings.bodyTimeout = Limits.silence
      settings.serverName = configuration.serverName
      settings.proxy = configuration.proxy
      return try connect(settings)
    }
  }

  /// Takes up the plug-in's present credential. Another certificate needs other connections.
  ///
  /// - Returns: nil where there is no plug-in.
  private func refreshCredential() async throws -> ExecPlugin.Credential? {
    while let cache = state.withLock({ $0.credentials }) {
      let credential = try await cache.credential()
      let retired = try state.withLock { state -> [any HTTPTransport]? in
        // The configuration was replaced meanwhile.
        guard state.credentials === cache else { return nil }
        state.configuration.token = credential.token
        guard state.configuration.certificatePEM != credential.certificatePEM else { return [] }
        var configuration = state.configuration
        (configuration.certificatePEM, configuration.keyPEM) = (credential.certificatePEM, credential.keyPEM)
        let former = state.pools
        state.pools = try Self.pools(configuration, connect)
        state.configuration = configuration
        return former
      }
      guard let retired else { continue }
      for pool in retired { pool.close() }
      return credential
    }
    return nil
  }

  /// Goes on with other servers or other credentials. What is under way ends as it began, but with other servers
  /// watches move over: a later failure of their server would not be seen by the new connections.
  ///
  /// - Throws: if the certificates or keys can't be used; then nothing changes.
  func replace(by configuration: Kubeconfig) throws {
    let new = try Self.state(configuration, connect)
    let old = state.withLock { state in
      defer { state = new }
      return state
    }
    for pool in old.pools {
      if old.configuration.servers == configuration.servers { pool.close() } else { pool.cut(after: Limits.drain) }
    }
  }

  var certificatePEM: [UInt8]? { state.withLock { $0.configuration.certificatePEM } }

  /// Closes the connections to the server that is asked now.
  func cut() { state.withLock { $0.pools[$0.current] }.cut() }

  /// Goes back to the first server if another is asked now and the first is ready. Ends the connections to the other.
  func returnToFirst() async {
    guard let first = state.withLock({ $0.current == 0 ? nil : $0.pools[0] }), await Self.isReady(first) else { return }
    let other = state.withLock { state -> (any HTTPTransport)? in
      guard state.pools[0] === first, state.current != 0 else { return nil }
      defer { state.current = 0 }
      return state.pools[state.current]
    }
    other?.cut(after: Limits.drain)
  }

  private static func isReady(_ pool: any HTTPTransport) async -> Bool {
    let status: Int? = try? await within(Duration(Limits.probe)) {
      let response: IncomingResponse = try await pool.send(
        OutgoingRequest(method: "GET", target: "/readyz"), headTimeout: Limits.probe, isRepeatable: true)
      _ = try await response.body.collect(limit: Limits.probeBytes)
      return response.status
    }
    return status == 200
  }

  /// Sends a request, at most once to each server.
  ///
  /// - Parameter isRepeatable: whether processing it twice does no harm.
  func send(_ request: OutgoingRequest, isRepeatable: Bool) async throws -> IncomingResponse {
    var attempts = 0
    while true {
      let credential = try await refreshCredential()
      let (pool, count, token, impersonation) = state.withLock {
        ($0.pools[$0.current], $0.pools.count, $0.configuration.token, $0.configuration.impersonation)
      }
      var request = request
      if let token { request.headers.append(("authorization", "Bearer \(token)")) }
      for header in impersonation { request.headers.append((header.name, header.value)) }
      attempts += 1
      let start = MonotonicTime.now
      var status = 0
      defer {
        ClientMetrics.count(
          request.method, host: pool.settings.host, port: pool.settings.port, status: status, after: .now - start)
      }
      if count > 1 { watch(pool) }
      do {
        let response = try await pool.send(
          request,
          headTimeout: patience ?? (count > 1 ? Limits.patienceAmongSeveral : Limits.patience),
          isRepeatable: isRepeatable)
        status = response.status
        if count > 1 {
          // Again: the watchdog may have seen no open exchange while the connection was made.
          watch(pool)
          watchdog.noteAnswer(of: pool)
        }
        if response.status == 401, let credential { state.withLock { $0.credentials }?.discard(credential) }
        // Perhaps only this server has lost the store.
        if response.status == 503 { turn(from: pool) }
        return response
      } catch let error as HTTPClientError
        where [.cannotConnect, .connectionLost, .timedOut].contains(error.code)
      {
        // A connection that broke under a write may just have been closed as idle; a dead server's next one fails.
        if error.code != .connectionLost || isRepeatable, turn(from: pool) {
          if error.code == .cannotConnect { pool.cut() } else { Task { if await !Self.isReady(pool) { pool.cut() } } }
        }
        guard attempts < count, error.code == .cannotConnect || isRepeatable else { throw error }
        try Task.checkCancellation()
      }
    }
  }

  private func watch(_ pool: any HTTPTransport) {
    watchdog.watch(pool) { [weak self] in
      self?.turn(from: pool)
      pool.cut()
    }
  }

  /// Lets the next server be asked from now on.
  ///
  /// - Returns: false where another request has done so already, or there is no other server.
  @discardableResult
  private func turn(from pool: any HTTPTransport) -> Bool {
    state.withLock { state in
      guard state.pools.count > 1, state.pools[state.current] === pool else { return false }
      state.current = (state.current + 1) % state.pools.count
      return true
    }
  }
}
