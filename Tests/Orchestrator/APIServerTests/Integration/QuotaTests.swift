import KubeAPI
import KubeClient
import Synchronization
import TestKit
import Testing

@testable import RequestHandlers

/// What a quota says is used is what there is, however many write at once, and through however many servers.
@Suite("A quota", .timeLimit(.minutes(2)), .needs("curl"))
struct QuotaTests {
  private let store = MemoryStore()

  private func withServers(_ count: Int, _ body: ([APIClient]) async throws -> Void) async throws {
    var servers: [ServerFixture] = []
    for _ in 0..<count { servers.append(try await ServerFixture(store: store, isTimeless: false)) }
    let result: Result<Void, any Error>
    do {
      try await body(
        servers.map {
          try APIClient(Kubeconfig(path: $0.directory.path + "/kubeconfig"), userAgent: "test")
        })
      result = .success(())
    } catch { result = .failure(error) }
    for server in servers { await server.stop() }
    try result.get()
  }

  /// Makes a quota, which every server knows then.
  ///
  /// - Parameter used: what the controllers would count; null where they haven't yet.
  private func makeQuota(_ hard: Value, used: Value, _ clients: [APIClient]) async throws -> Value {
    var quota = try await clients[0].create(
      .resourceQuotas, namespace: "default", ["metadata": ["name": "small"], "spec": ["hard": hard]])
    if !used.isNull {
      quota["status"] = ["hard": hard, "used": used]
      quota = try await clients[0].update(.resourceQuotas, quota, subresource: "status")
    }
    for client in clients {
      var known = Value.null
      while known != quota {
        known = try await client.list(.resourceQuotas, namespace: "default", resourceVersion: "0")["items"][0]
      }
    }
    return quota
  }

  private func used(_ client: APIClient) async throws -> Value {
    try await client.get(.resourceQuotas, namespace: "default", name: "small")["status"]["used"]
  }

  private func pod(_ name: String) -> Value {
    [
      "metadata": ["name": Value(name)],
      "spec": [
        "containers": [["name": "main", "image": "busybox", "resources": ["requests": ["cpu": "100m"]]]]
      ],
    ]
  }

  /// Does the same to many pods at once, through all clients in turn.
  ///
  /// - Returns: the names of those that weren't refused by the quota.
  private func forPods(
    _ count: Int, _ clients: [APIClient], _ body: @escaping @Sendable (APIClient, String) async throws -> Void
  ) async throws -> [String] {
    try await withThrowingTaskGroup(of: String?.self) { group in
      for number in 0..<count {
        group.addTask {
          do {
            try await body(clients[number % clients.count], "pod-\(number)")
            return "pod-\(number)"
          } catch let error as StatusError where error.message.contains("exceeded quota: small, requested: ") {
            return nil
          }
        }
      }
      return try await group.reduce(into: []) { if let name = $1 { $0.append(name) } }
    }
  }

  @Test("lets in exactly as many as it allows, and counts them up and down", arguments: [1, 2])
  func concurrency(servers: Int) async throws {
    try await withServers(servers) { (clients) async throws in
      _ = try await makeQuota(["pods": "20", "requests.cpu": "5"], used: ["pods": "0", "requests.cpu": "0"], clients)
      let made = try await forPods(80, clients) { client, name in
        try await client.create(.pods, namespace: "default", pod(name))
      }
      #expect(made.count == 20)
      #expect(try await clients[0].list(.pods, namespace: "default")["items"].elements.count == 20)
      #expect(try await used(clients[0]) == ["pods": "20", "requests.cpu": "2"])
      _ = try await forPods(80, clients) { client, name in
        guard made.contains(name) else { return }
        try await client.delete(.pods, namespace: "default", name: name)
      }
      #expect(try await used(clients[0]) == ["pods": "0", "requests.cpu": "0"])
    }
  }

  @Test("holds from the start, before the controllers have counted")
  func firstWrites() async throws {
    try await withServers(1) { (clients) async throws in
      try await clients[0].create(.pods, namespace: "default", pod("before"))
      try await clients[0].create(
        .resourceQuotas, namespace: "default", ["metadata": ["name": "small"], "spec": ["hard": ["pods": "3"]]])
      let made = try await forPods(5, clients) { client, name in
        try await client.create(.pods, namespace: "default", pod(name))
      }
      #expect(made.count == 2)
      #expect(try await used(clients[0]) == ["pods": "3"])
      // What it bounds from now on is there already.
      try await clients[0].patch(
        .resourceQuotas, namespace: "default", name: "small", .merge, ["spec": ["hard": ["pods": "4"]]])
      try await clients[0].create(.pods, namespace: "default", pod("after"))
      #expect(try await used(clients[0]) == ["pods": "4"])
    }
  }

  @Test("changes with what is written before it is counted, so that a count never misses anything")
  func counting() async throws {
    try await withServers(1) { (clients) async throws in
      var quota = try await makeQuota(["pods": "5"], used: nil, clients)
      try await clients[0].create(.pods, namespace: "default", pod("web"))
      quota["status"] = ["hard": ["pods": "5"], "used": ["pods": "0"]]
      let counted = quota
      await #expect {
        try await clients[0].update(.resourceQuotas, counted, subresource: "status")
      } throws: { ($0 as? StatusError)?.reason == .conflict }
    }
  }
}

@Suite("A keyed mutex", .timeLimit(.minutes(1)), .needs("curl"))
struct KeyedMutexTests {
  private final class Counts: Sendable {
    let busy = Mutex(0)
    let done = Mutex(0)
  }

  @Test("has one holder at a time for each key")
  func exclusion() async {
    let mutex = KeyedMutex()
    let counts = Counts()
    await mutex.lock("a")
    await withTaskGroup(of: Void.self) { group in
      for _ in 0..<20 {
        group.addTask {
          await mutex.lock("a")
          let busy = counts.busy.withLock { busy in
            busy += 1
            return busy
          }
          #expect(busy == 1)
          await Task.yield()
          counts.busy.withLock { $0 -= 1 }
          counts.done.withLock { $0 += 1 }
          mutex.unlock("a")
        }
      }
      await mutex.lock("b")
      mutex.unlock("b")
      #expect(counts.done.withLock { $0 } == 0)
      mutex.unlock("a")
    }
    #expect(counts.done.withLock { $0 } == 20)
  }
}
