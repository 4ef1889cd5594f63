import NIOCore

/// The connections to one server: an ``HTTPConnectionPool``, which documents the members, or a simulator's network.
package protocol HTTPTransport: AnyObject, Sendable {
  var settings: HTTPConnectionPool.Settings { get }
  var isBusy: Bool { get }
  func send(_ request: OutgoingRequest, headTimeout: TimeAmount, isRepeatable: Bool) async throws -> IncomingResponse
  func close()
  func cut()
  func cut(after delay: TimeAmount)
}

extension HTTPConnectionPool: HTTPTransport {}

extension IncomingResponse {
  package init(status: Int, headers: [(name: String, value: String)], pieces: StreamedBody) {
    self.init(status: status, headers: headers, body: ResponseBody(source: .pieces(pieces)))
  }
}
