import EtcdTransport
import Synchronization
import TestKit
import Testing

@testable import Machines

@Suite(.timeLimit(.minutes(2)), .needs("martlet", "curl")) struct StoreFallbackTests {
  /// Two stores stand for two members, so that a key shows which one answers.
  @Test func aClientUsesAPeerUntilItsOwnMemberServes() async throws {
    let stores: [StoreCluster] = [try StoreCluster(.martlet), try StoreCluster(.martlet)]
    defer { for store in stores { store.kill(0) } }
    let endpoints: [StoreClient.Endpoint] = stores.compactMap { StoreClient.Endpoint($0.endpoints) }
    let connect: StoreClient.Connect = HTTP2Transport.connector()
    var fallback: StoreFallback = StoreFallback(directory: stores[0].dataDirectory(of: 0))
    fallback.returnInterval = .milliseconds(50)
    fallback.peers = { [StoreClient.Endpoint(host: endpoints[1].host, port: endpoints[1].port, isSecure: true)] }
    fallback.connectToPeer = { (_, timeout) async throws(StoreError) in try await connect(endpoints[1], timeout) }
    let isDown: Mutex<Bool> = Mutex(true)
    let client: StoreClient = StoreClient(
      endpoints: [endpoints[0]],
      connect: fallback.wrapping { (endpoint, timeout) async throws(StoreError) in
        if isDown.withLock({ $0 }) { throw StoreError(.unavailable, "refused") }
        return try await connect(endpoint, timeout)
      })
    defer { client.close() }
    try await client.put([1], [1])
    #expect(try await client.get([1]).record != nil)
    isDown.withLock { $0 = false }
    while try await client.get([1]).record != nil { try await Task.sleep(for: .milliseconds(50)) }
  }
}
