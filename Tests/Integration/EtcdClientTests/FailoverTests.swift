import EtcdClient
import EtcdTransport
import Primitives
import Synchronization
import TestKit
import Testing

/// What happens when a member dies, freezes or is cut off. `StoreClientTests` has the same with a whole cluster.
@Suite("A client whose member fails", .serialized, .timeLimit(.minutes(2)), .needs("martlet", "etcd"))
struct FailoverTests {
  @Test("leaves a member that was cut off from its cluster, though it answers", arguments: Stores.all)
  func cutOff(_ implementation: StoreCluster.Implementation) async throws {
    let lone = try Stores.loneEndpoint(implementation)
    let etcd = try Etcd(endpoints: [lone])
    let start = try await etcd.put("cut/before", "").revision
    // The first member of this pair loses its only peer. The `lone` endpoint stands in for the rest of its cluster.
    let pair = try StoreCluster(
      implementation, members: 2, flags: ["--heartbeat-interval", "50", "--election-timeout", "300"])
    var limits = StoreClient.Limits()
    // The client must detect the cut-off member without help from the silence timeout or from a request.
    limits.watchSilence = .seconds(600)
    let endpoints = [pair.members[0].endpoint, lone].compactMap { StoreClient.Endpoint($0) }
    let client = StoreClient(endpoints: endpoints, limits: limits, connect: HTTP2Transport.connector())
    defer { client.close() }
    #expect(try await client.currentRevision().rawValue == 1, "it watches through the first")
    let seen = Mutex<[String]>([])
    let watching = Task {
      try await client.watch(.prefix(Array("cut/".utf8)), from: Revision(start + 1)) { update in
        guard case .changes(let changes) = update else { return }
        seen.withLock { $0 += changes.map { String(decoding: $0.record.key, as: UTF8.self) } }
      }
    }
    defer { watching.cancel() }
    try await Task.sleep(for: .milliseconds(200))
    try await etcd.put("cut/a", "")
    #expect(seen.withLock { $0 }.isEmpty)
    pair.kill(1)
    #expect(try await eventually { seen.withLock { $0 } == ["cut/a"] })
  }

  @Test("turns to the next endpoint where nobody listens, or nobody answers")
  func endpoints() async throws {
    let lone = try Stores.loneEndpoint(.martlet)
    let silent = try RudeServer(.silent)
    let dead = try Loopback.freePort()
    // Each client starts at an arbitrary endpoint, so use several clients to cover the orders.
    for _ in 0..<4 {
      var configuration = Etcd.Configuration(
        endpoints: ["127.0.0.1:\(dead)", "http://127.0.0.1:\(silent.port)", lone])
      configuration.dialTimeout = .milliseconds(200)
      let etcd = try Etcd(configuration)
      try await etcd.put("failover", "x")
      #expect(try await etcd.get("failover")?.valueString == "x")
    }
  }

  @Test("keeps its deadline, and ends at once when it is cancelled")
  func deadlines() async throws {
    let silent = try RudeServer(.silent)
    var etcd = try Etcd(endpoints: ["http://127.0.0.1:\(silent.port)"])
    etcd.requestTimeout = .milliseconds(300)
    let start = ContinuousClock.now
    let impatient = etcd
    let late = await #expect(throws: EtcdClientError.self) { try await impatient.get("a") }
    #expect(late?.code == .unavailable && ContinuousClock.now - start < .seconds(1))
    let task = Task { try await Etcd(endpoints: ["http://127.0.0.1:\(silent.port)"]).get("a") }
    try await Task.sleep(for: .milliseconds(100))
    let cancelled = ContinuousClock.now
    task.cancel()
    let error = await #expect(throws: EtcdClientError.self) { _ = try await task.value }
    #expect(error?.code == .cancelled && ContinuousClock.now - cancelled < .seconds(1))
  }
}
