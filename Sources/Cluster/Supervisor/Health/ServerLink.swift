import HTTP1Client
import HealthEvidence
import KubeAPI
import KubeClient
import NIOCore
import NIOSSL
import Primitives
import Synchronization
import TLSTrust

/// A connection to one API server, with the machine's credentials. Unlike a client, it never turns to another server.
///
/// An old connection proves little: a firewall that tracks connections lets it pass, and nobody looks at its
/// certificates again. So the link connects again when its connection has reached a given age.
final class ServerLink: Sendable {
  private static let mostBytes: Int = 8 << 20

  let server: Kubeconfig.Server
  private let kubeconfig: String
  private let lifetime: Duration
  private let connectedAt: Mutex<ContinuousClock.Instant> = Mutex(.now)
  /// Nil after a failure, so that the next request reads the credentials again.
  private let connection: Mutex<(pool: HTTPConnectionPool, token: String?)?> = Mutex(nil)
  private let ticket: Mutex<Value> = Mutex(.null)

  /// - Parameter lifetime: by default, each round of checks gets a new connection.
  init(to server: Kubeconfig.Server, kubeconfig: String, lifetime: Duration = .seconds(5)) {
    (self.server, self.kubeconfig, self.lifetime) = (server, kubeconfig, lifetime)
  }

  deinit { connection.withLock { $0?.pool.cut() } }

  /// - Returns: the response, or the rest of a sentence about the server.
  func send(_ method: String, _ path: String, body: [UInt8] = []) async -> Result<
    (status: Int, body: [UInt8]), StartFailure
  > {
    if connectedAt.withLock({ .now - $0 }) >= lifetime { disconnect() }
    do {
      let (pool, token): (HTTPConnectionPool, String?) = try connection.withLock { $0 } ?? connect()
      let headers: [(name: String, value: String)] =
        [("user-agent", "martlet-up"), ("content-type", "application/json")]
        + (token.map { [("authorization", "Bearer " + $0)] } ?? [])
      let request: OutgoingRequest = OutgoingRequest(method: method, target: path, headers: headers, body: body)
      let response: IncomingResponse = try await pool.send(
        request, headTimeout: TimeAmount(MachineCheck.timeout), isRepeatable: true)
      let answer: [UInt8] = try await response.body.collect(limit: Self.mostBytes)
      if response.status == 401 { disconnect() }
      return .success((response.status, answer))
    } catch {
      disconnect()
      return .failure(StartFailure("doesn't answer: " + ConnectionFailureText.plain("\(error)")))
    }
  }

  /// Sends the machine's record.
  ///
  /// - Returns: the server's plan, or the rest of a sentence about the server. Neither for an earlier release.
  func report(_ record: Value) async -> (plan: MachinePlan?, problem: String?) {
    var problem: String?
    let answer: Value? = await RecordTickets.deliver(record, ticket: ticket.withLock { $0 }) { body in
      switch await send("POST", MachineRecord.path, body: body.json) {
      case .failure(let failure): problem = failure.description
      case .success(let (status, bytes)):
        let value: Value = (try? Value(json: bytes)) ?? .null
        if status == 200 { return .some(value) }
        if ![404, 405].contains(status) { problem = "answers \(status): \(value["message"].string ?? "")" }
      }
      return .none
    }
    if let answer { ticket.withLock { $0 = answer["ticket"] } }
    return (answer.map(MachinePlan.init), problem)
  }

  private func disconnect() { connection.withLock { $0.take() }?.pool.cut() }

  private func connect() throws -> (pool: HTTPConnectionPool, token: String?) {
    func text(_ bytes: [UInt8]?) -> String { String(decoding: bytes ?? [], as: UTF8.self) }
    let keys: Kubeconfig = try Kubeconfig(path: kubeconfig)
    var tls: TLSConfiguration = try .client(trusting: text(keys.authorityPEM))
    if keys.certificatePEM != nil { try tls.present(certificate: text(keys.certificatePEM), key: text(keys.keyPEM)) }
    var settings: HTTPConnectionPool.Settings = .init(host: server.host, port: server.port, tls: tls)
    (settings.connectTimeout, settings.bodyTimeout) = (
      TimeAmount(MachineCheck.timeout), TimeAmount(MachineCheck.timeout)
    )
    let made: (pool: HTTPConnectionPool, token: String?) = (try HTTPConnectionPool(settings: settings), keys.token)
    connection.withLock { $0 = made }
    connectedAt.withLock { $0 = .now }
    return made
  }
}
