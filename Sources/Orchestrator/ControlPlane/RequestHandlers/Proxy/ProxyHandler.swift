import HTTP1Client
import HTTPServer
import KubeAPI
import KubeSchema
import NIOCore
import NIOPosix
import NIOSSL
import Primitives
import TLSTrust

/// `pods/NAME/proxy/…` and `services/NAME/proxy/…`: what a pod answers, for who reaches this server alone.
/// Source: Kubernetes, "Access Services Running on Clusters".
struct ProxyHandler: Sendable {
  enum Limits {
    /// From the request to the head of the answer: a pod may take its time as long as the client waits.
    static let answer = TimeAmount.hours(1)
  }

  let reader: ObjectReader
  let dynamicAdmission: DynamicAdmission
  let environment: ServerEnvironment

  func connect(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let options: Value = try await dynamicAdmission.admitConnect(call)
    guard let target = ProxyTarget(call.info.name) else {
      throw .badRequest("invalid \(call.resource.singular) request \(quoted(call.info.name))")
    }
    var info = call.info
    info.name = target.name
    let named = call.redirected(to: info, of: call.resource)
    guard let object = try await reader.current(named) else { throw named.notFound }
    let address =
      call.resource.isPod
      ? try target.address(ofPod: object.value) : try podAddress(of: object, target)
    let exchange = ProxyExchange(call, options, to: address)
    do {
      if exchange.isUpgrade { return try await upgrade(exchange, isSecure: target.isSecure) }
      if let redirection = exchange.redirection { return redirection }
      // Pods come and go: a connection serves one request.
      var settings = HTTPConnectionPool.Settings(
        host: address.host, port: address.port, tls: target.isSecure ? Self.anyCertificate : nil)
      settings.idleConnections = 0
      return exchange.answer(
        try await HTTPConnectionPool(settings: settings).send(
          exchange.outgoing, headTimeout: Limits.answer, isRepeatable: false))
    } catch {
      throw .serviceUnavailable("error trying to reach service: \(error)")
    }
  }

  /// WebSockets and the like: the connection is passed through as it is.
  private func upgrade(_ exchange: ProxyExchange, isSecure: Bool) async throws -> HTTPResponse {
    try await NodeConnector.upgrade(
      exchange.upgrade, host: exchange.address.host, port: exchange.address.port,
      tls: isSecure ? try TLSContext(Self.anyCertificate) : nil, node: nil,
      group: .singleton
    ).response
  }

  /// Pods have certificates of any authority, and of names of their own.
  private static var anyCertificate: TLSConfiguration { .client(verifies: false, protocols: ["http/1.1"]) }

  /// Where one of a Service's pods listens.
  private func podAddress(
    of service: StoredObject, _ target: ProxyTarget
  ) throws(StatusError) -> ServiceEndpoints.Address {
    let ready: [ServiceEndpoints.Address]
    do throws(ServiceEndpoints.Trouble) {
      ready = try ServiceEndpoints(cache: reader.cache).pods(of: service.value, port: target.port)
    } catch {
      throw .serviceUnavailable(error.description)
    }
    var random = environment.random()
    guard let address = ready.randomElement(using: &random) else {
      throw .serviceUnavailable("no endpoints available for service \(quoted(target.name))")
    }
    return address
  }
}
