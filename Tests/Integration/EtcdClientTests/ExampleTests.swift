import EtcdClient
import Foundation
import TestKit
import Testing

/// The example from `Docs/Store/SwiftClient.md`. It is compiled with the tests, or outside the package by
/// `Scripts/find-bugs/client-library`, which passes it as `CLIENT_EXAMPLE`.
@Suite("The client library's example", .needs("martlet", "etcd"))
struct ExampleTests {
  @Test("does each job once, on every store", arguments: Stores.all)
  func run(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    try await etcd.transaction(then: [.put("jobs/1", "Ada"), .put("jobs/2", "Grace")])
    let built = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath().deletingLastPathComponent().path
    let program = ProcessInfo.processInfo.environment["CLIENT_EXAMPLE"] ?? "\(built)/martlet-client-example"
    let worker = try Program(path: program).start(["w1", try Stores.loneEndpoint(store)])
    // The worker waits for its settings, and its key is visible to other clients.
    #expect(try await eventually { try await etcd.get("workers/w1") != nil || !worker.isRunning })
    try await etcd.put("settings/greeting", "Good morning")
    #expect(worker.waitUntilExit(seconds: 20) && worker.status == 0, "\(worker.errors)")
    #expect(
      worker.output == """
        here is workers/w1: ready
        Good morning, Ada
        Good morning, Grace
        workers left: 0

        """)
    #expect(try await etcd.count(.prefix("jobs/")) == 0)
  }
}
