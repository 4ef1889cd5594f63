import Glibc
import HTTPServer
import HostEnvironment
import KubeAPI
import KubeSchema
import Logging
import Primitives
import Synchronization
import Testing

@testable import RequestHandlers

@Suite(.timeLimit(.minutes(1))) struct HealthCheckTests {
  private let cache: WatchCache = WatchCache(
    store: MemoryStore(), layout: { StorageLayout(prefixes: []) }, fieldIndex: { _, _ in [:] },
    now: { Timestamp(secondsSinceEpoch: 0) }, logger: Logger(label: "test"))

  private func status(_ health: HealthChecks, _ path: String) -> Int? {
    RequestTarget(path).flatMap(health.answer)?.status
  }

  @Test func `a server that has not started is alive, and passes no check of its parts`() {
    let health = HealthChecks(cache: cache)
    #expect(health.checks("readyz").filter { $0.failure == nil }.map(\.name) == ["ping", "log", "shutdown"])
    #expect(["/livez", "/livez/etcd", "/readyz", "/healthz"].map { status(health, $0) } == [200, 500, 500, 500])
    #expect(status(health, "/readyz?" + health.checks("readyz").map { "exclude=\($0.name)&" }.joined()) == 200)
  }

  @Test func `each check follows its part`() async {
    let health = HealthChecks(cache: cache)
    func hook(_ name: String) -> Int? { status(health, "/readyz/poststarthook/" + name) }
    health.noteFinished(.roles)
    #expect(hook("rbac/bootstrap-roles") == 200 && hook("bootstrap-controller") == 500)
    await health.run(.customResources) { #expect(hook("start-apiextensions-controllers") == 200) }
    #expect(hook("start-apiextensions-controllers") == 500 && hook("storage-readiness") == 500)
    let running = Task { await cache.run() }
    #expect(await cache.wait(for: .zero, atMost: .seconds(50)))
    #expect(hook("crd-informer-synced") == 200 && hook("storage-readiness") == 200)
    cache.state.withLock { $0.undecryptable[SchemeSource.definitions] = [SchemeSource.definitions + "a": "no key"] }
    #expect(hook("crd-informer-synced") == 500 && hook("start-kube-aggregator-informers") == 200)
    running.cancel()
    await running.value
  }

  @Test func `a log that nobody reads fails liveness after two minutes`() throws {
    let health = HealthChecks(cache: cache)
    var ends: [Int32] = [0, 0]
    try #require(pipe(&ends) == 0 && fcntl(ends[1], F_SETFL, O_NONBLOCK) == 0)
    defer { for end in ends { close(end) } }
    var page = [UInt8](repeating: 0, count: 65_536)
    for (seconds, expected) in [(121, 500), (1, 200)] {
      while write(ends[1], page, page.count) > 0 {}
      health.probeLog(descriptor: ends[1], now: .now - .seconds(seconds))
      #expect(status(health, "/livez") == expected)
      #expect(read(ends[0], &page, 65_536) > 0)
      health.probeLog(descriptor: ends[1])
      #expect(status(health, "/livez") == 200)
    }
  }
}
