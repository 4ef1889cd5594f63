import HTTP1Client
import HTTPServer
import KubeAPI
import NIOHTTP1

/// The subresource `nodes/proxy`.
struct NodeProxyHandler: Sendable {
  let reader: ObjectReader
  let dynamicAdmission: DynamicAdmission
  let nodes: NodeConnector

  /// `nodes/NAME/proxy/…`: what a node's own port answers. Clients may name that port: `nodes/NAME:10250/proxy/…`.
  func connect(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let options: Value = try await dynamicAdmission.admitConnect(call)
    guard let wanted = ProxyTarget(call.info.name), let node = reader.node(named: wanted.name) else {
      throw call.notFound
    }
    guard let address = nodes.address(of: node) else {
      throw .serviceUnavailable("node \(wanted.name) has not reported its address and port")
    }
    guard wanted.port.isEmpty || wanted.port == "\(address.port)" else {
      throw .badRequest("port \(quoted(wanted.port)) of node \(wanted.name) is not the node agent's")
    }
    let exchange = ProxyExchange(call, options, to: ServiceEndpoints.Address(host: address.host, port: address.port))
    do {
      if exchange.isUpgrade { return try await nodes.upgrade(exchange.upgrade, to: address).response }
      let outgoing = exchange.outgoing
      var head = exchange.head(of: outgoing)
      if outgoing.stream != nil, !head.headers.contains(name: "content-length") {
        head.headers.replaceOrAdd(name: "transfer-encoding", value: "chunked")
      }
      let answer = try await nodes.send(
        head, body: outgoing.stream, timeout: ProxyHandler.Limits.answer, to: address)
      return exchange.answer(answer.head.status, answer.head.fields) { writer in
        defer { answer.close() }
        while let piece = try await answer.next() { try await writer.write(piece) }
      }
    } catch {
      throw .serviceUnavailable("error trying to reach service: \(error)")
    }
  }
}
