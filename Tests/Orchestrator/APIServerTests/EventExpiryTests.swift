import KubeAPI
import KubeSchema
import Logging
import Testing

@testable import RequestHandlers

@Suite(.timeLimit(.minutes(1))) struct EventExpiryTests {
  @Test func `old events and deleted kinds are forgotten, and no watch skips them`() async throws {
    let (store, leases, widgets) = (MemoryStore(), "/registry/leases/", "/registry/a.test/widgets/")
    let cache = WatchCache(
      store: store, layout: { StorageLayout(prefixes: [leases]) }, fieldIndex: { _, _ in [:] },
      now: { Timestamp(secondsSinceEpoch: 0) }, logger: Logger(label: "test"))
    let running = Task { await cache.run() }
    defer { running.cancel() }
    func write(_ prefix: String, times: Int) async throws {
      for _ in 0..<times { try await store.set(prefix + "a", #"{"metadata": {"name": "a"}}"#) }
      try await store.set(prefix + "a", nil)
      #expect(await cache.wait(for: try await store.currentRevision(), atMost: .seconds(60)))
    }
    try await write(leases, times: 1)
    let start = cache.revision
    try await write(widgets, times: 1)
    try await write(leases, times: 50)
    let middle = cache.revision
    try await write(leases, times: 99)
    #expect(cache.counts.map(\.resource) == ["leases"])

    cache.expireEvents(upTo: start)
    #expect([leases, widgets].map { cache.events(below: $0, after: start)?.count } == [151, 2])
    cache.expireEvents(upTo: cache.revision)
    #expect([leases, widgets].map { cache.events(below: $0, after: start)?.count } == [nil, nil])
    #expect([leases, widgets].map { cache.events(below: $0, after: middle)?.count } == [100, 0])
  }
}
