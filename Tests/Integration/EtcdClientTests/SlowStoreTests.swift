import Glibc
import Primitives
import Synchronization
import TestKit
import Testing

@testable import EtcdTransport

@Suite("A client whose member is slow", .serialized, .timeLimit(.minutes(2)), .needs("martlet"))
struct SlowStoreTests {
  private let key: [UInt8] = Array("slow".utf8)

  private func client(
    _ endpoints: [String], connect: @escaping StoreClient.Connect = HTTP2Transport.connector()
  ) -> StoreClient {
    var limits: StoreClient.Limits = StoreClient.Limits()
    (limits.attemptTimeout, limits.connectTimeout) = (.milliseconds(200), .milliseconds(200))
    limits.requestTimeout = .seconds(30)
    return StoreClient(endpoints: endpoints.compactMap { StoreClient.Endpoint($0) }, limits: limits, connect: connect)
  }

  private func freeze(_ cluster: StoreCluster) async throws -> pid_t {
    let pid: pid_t = try #require(cluster.members[0].process).processID
    kill(pid, SIGSTOP)
    try await Task.sleep(for: .milliseconds(200))
    return pid
  }

  @Test("takes the late answers to a read and a write")
  func lateAnswers() async throws {
    let cluster: StoreCluster = try StoreCluster(.martlet)
    defer { cluster.kill(0) }
    let connections: Mutex<Int> = Mutex(0)
    // No second attempt can succeed.
    let store: StoreClient = client([cluster.endpoints]) { (endpoint, _) async throws(StoreError) in
      guard connections.withLock({ exchange(&$0, with: 1) }) == 0 else { throw StoreError(.unavailable, "refused") }
      return try await HTTP2Transport.connector()(endpoint, .seconds(20))
    }
    _ = try await store.connection(within: .seconds(20))
    let pid: pid_t = try await freeze(cluster)
    async let read: Revision = store.currentRevision()
    async let written: Void = store.put(key, [1])
    try await Task.sleep(for: .seconds(1))
    kill(pid, SIGCONT)
    _ = try await (read, written)
    let reader: StoreClient = client([cluster.endpoints])
    defer { reader.close() }
    #expect(try await reader.currentRevision() == Revision(2), "written once")
  }

  @Test("gives a write up, and doesn't repeat it, once another endpoint answers")
  func frozenMember() async throws {
    let cluster: StoreCluster = try StoreCluster(.martlet)
    defer { cluster.kill(0) }
    let store: StoreClient = client([cluster.endpoints, try Stores.loneEndpoint(.martlet)]) {
      (endpoint, _) async throws(StoreError) in try await HTTP2Transport.connector()(endpoint, .seconds(20))
    }
    defer { store.close() }
    _ = try await store.connection(within: .seconds(20))
    _ = try await freeze(cluster)
    let start: ContinuousClock.Instant = .now
    let error: StoreError? = await #expect(throws: StoreError.self) { try await store.put(key, [1]) }
    #expect(error?.code == .unknownOutcome && .now - start < .seconds(15))
    #expect(try await store.get(key).record == nil)
  }

  @Test("connects although a handshake needs longer than its timer")
  func slowHandshake() async throws {
    let store: StoreClient = client([try Stores.loneEndpoint(.martlet)]) {
      (endpoint, timeout) async throws(StoreError) in
      try? await Task.sleep(for: timeout)
      guard timeout > .milliseconds(500) else { throw StoreError(.unavailable, "timed out") }
      return try await HTTP2Transport.connector()(endpoint, .seconds(20))
    }
    defer { store.close() }
    _ = try await store.currentRevision()
  }
}
