import HTTP1Client
import HTTPServer
import NIOCore
import Primitives

/// A client's connections to one server of the simulated network.
package final class SimulatedTransport: HTTPTransport, @unchecked Sendable {
  /// Closes its exchange when the client drops the response.
  private final class Reader: @unchecked Sendable {
    let exchange: Exchange
    /// A body that came with the head; empty once it is read.
    var whole: [UInt8]?

    init(_ exchange: Exchange) { self.exchange = exchange }
    deinit { exchange.close() }

    func next(within timeout: Duration?) async throws -> [UInt8]? {
      if let bytes = whole {
        whole = []
        return bytes.isEmpty ? nil : bytes
      }
      guard case .piece(let bytes) = try await exchange.receive(within: timeout) else { return nil }
      return bytes
    }
  }

  package let settings: HTTPConnectionPool.Settings
  private let network: Network
  private var exchanges: [Exchange] = []

  package init(_ settings: HTTPConnectionPool.Settings, on network: Network) {
    (self.settings, self.network) = (settings, network)
  }

  package func send(
    _ request: OutgoingRequest, headTimeout: TimeAmount, isRepeatable: Bool
  ) async throws -> IncomingResponse {
    try Task.checkCancellation()
    let refusal = HTTPClientError(.cannotConnect, "cannot connect to \(settings.host)")
    guard let machine = network.servers[settings.host]?.process.machine, let target = RequestTarget(request.target)
    else { throw refusal }
    // Across a partition a new connection fails, and an idle one takes the request.
    if network.endOfCut(from: world.current.machine, to: machine) > world.uptime, world.dice.oneIn(2) {
      try await world.sleep(for: Duration(settings.connectTimeout))
      throw refusal
    }
    let arriving = HTTPRequest(
      method: request.method, target: target, fields: HTTPFields(request.headers.map { .init(name: $0, value: $1) }),
      body: request.body,
      connection: ConnectionFacts(peerAddress: "192.0.2.1:1", isSecure: true, clientCertificate: nil))
    let reader = Reader(Exchange(arriving, to: machine, on: network))
    exchanges.removeAll { $0.isClosed }
    exchanges.append(reader.exchange)
    guard
      case .head(let status, let fields, let body) = try await reader.exchange.receive(within: Duration(headTimeout))
    else { preconditionFailure("a body came before its head") }
    reader.whole = body
    let timeout: Duration? = settings.bodyTimeout.map(Duration.init)
    return IncomingResponse(
      status: status, headers: fields.fields.map { ($0.name, $0.value) },
      pieces: StreamedBody { try await reader.next(within: timeout) })
  }

  package var isBusy: Bool { exchanges.contains { !$0.isClosed } }
  /// No connection is idle.
  package func close() {}
  package func cut() { for exchange in exchanges { exchange.close() } }

  package func cut(after delay: TimeAmount) {
    world.schedule(after: Duration(delay)) { [exchanges] in for exchange in exchanges { exchange.close() } }
  }
}
