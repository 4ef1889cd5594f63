import EtcdTransport
import StoreMember
import TextFiles

extension StoreClient {
  /// A client of a machine's store, with its API server's credentials. Nil without endpoints.
  ///
  /// - Parameters:
  ///   - verifiesMembers: whether to refuse a stranger on the port of a stopped member of the machine.
  ///   - apiServer: the API server's arguments.
  ///   - workingDirectory: where their relative paths start.
  package static func ofMachine(
    _ directory: String, endpoints: [String], verifiesMembers: Bool, apiServer: [String],
    workingDirectory: String = ".", timeout: Duration
  ) -> StoreClient? {
    @Sendable func text(of flag: String) throws -> String? {
      try UpOptions.value(of: flag, in: apiServer).map {
        try TextFile.readPEM($0.hasPrefix("/") ? $0 : "\(workingDirectory)/\($0)")
      }
    }
    let parsed: [Endpoint] = endpoints.compactMap { Endpoint($0) }
    guard !parsed.isEmpty else { return nil }
    var limits: Limits = Limits()
    limits.requestTimeout = timeout
    limits.attemptTimeout = timeout
    limits.connectTimeout = min(timeout, limits.connectTimeout)
    var connect: Connect = HTTP2Transport.connector(tls: {
      HTTP2Transport.TLS(
        roots: try text(of: "--etcd-cafile") ?? "", certificate: try text(of: "--etcd-certfile"),
        key: try text(of: "--etcd-keyfile"))
    })
    if verifiesMembers { connect = StoreGuard.verifyingListeners(connect, ofStoreIn: directory + "/store") }
    return StoreClient(
      endpoints: parsed, limits: limits, connect: StoreFallback(directory: directory).wrapping(connect))
  }
}
