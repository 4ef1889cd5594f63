import EtcdTransport

extension StoreClient {
  /// A client of a machine's own store; nil for a store that needs TLS, since only the API server has its credentials.
  package static func ofMachine(_ directory: String, endpoints: [String], timeout: Duration) -> StoreClient? {
    let parsed: [Endpoint] = endpoints.filter { !$0.hasPrefix("https:") }.compactMap { Endpoint($0) }
    guard !parsed.isEmpty else { return nil }
    var limits: Limits = Limits()
    limits.requestTimeout = timeout
    limits.attemptTimeout = timeout
    limits.connectTimeout = min(timeout, limits.connectTimeout)
    return StoreClient(
      endpoints: parsed, limits: limits,
      connect: StoreFallback(directory: directory).wrapping(HTTP2Transport.connector()))
  }
}
