import HTTP1Client
import NIOCore
import Synchronization
import TestKit
import Testing

@testable import KubeClient

/// A client of several API servers, against scripted ones.
@Suite("Of several API servers", .timeLimit(.minutes(1)), .needs("openssl"))
struct ServerPoolTests {
  @Test("the first is asked until it is gone, then the next")
  func turning() async throws {
    try await withServers(2) { (pool, servers) async throws in
      #expect(try await get(pool, "/1") == 200)
      #expect(try await get(pool, "/2") == 200)
      #expect(servers.map(\.requests) == [["1", "2"], []])
      try await servers[0].stop()
      // The kept connection still works: the port alone is closed. Let it end.
      await #expect(throws: HTTPClientError.self) { try await post(pool, "/drop") }
      #expect(try await post(pool, "/3") == 200)
      #expect(try await get(pool, "/4") == 200)
      #expect(servers[1].requests == ["3", "4"])
    }
  }

  @Test("none gets a write that another may have processed")
  func writes() async throws {
    try await withServers(2) { (pool, servers) async throws in
      await #expect(throws: HTTPClientError.self) { try await post(pool, "/drop") }
      #expect(servers.map(\.requests) == [["drop"], []])
    }
  }

  @Test("another one answers a read that one was lost with")
  func reads() async throws {
    try await withServers(2) { (pool, servers) async throws in
      await #expect(throws: HTTPClientError.self) { try await get(pool, "/drop") }
      #expect(servers.map { Set($0.requests).subtracting(["readyz"]) } == [["drop"], ["drop"]])
    }
  }

  @Test("one that hangs is left, with its watches")
  func hanging() async throws {
    try await withServers(2, patience: .seconds(3)) { (pool, servers) async throws in
      let watch = try await pool.send(
        OutgoingRequest(method: "GET", target: "/begin"), isRepeatable: true)
      servers[0].hangs.store(true, ordering: .relaxed)
      await #expect {
        try await post(pool, "/never")
      } throws: { [.timedOut, .connectionLost].contains(($0 as? HTTPClientError)?.code) }
      await #expect(throws: HTTPClientError.self) { try await watch.body.collect(limit: 100) }
      #expect(try await get(pool, "/5") == 200)
      #expect(servers[1].requests == ["5"])
    }
  }

  @Test("none is left for a request that can't be written")
  func badRequests() async throws {
    try await withServers(2) { (pool, servers) async throws in
      for request in [
        OutgoingRequest(method: "GET", target: "/a b"), OutgoingRequest(method: "G T", target: "/1"),
        OutgoingRequest(method: "PUT", target: "/1", headers: [("a", "\n")], body: Array("GET /2 x\r\n\r\n".utf8)),
      ] {
        let error = await #expect(throws: HTTPClientError.self) { try await pool.send(request, isRepeatable: true) }
        #expect(error?.code == .invalid && error?.leavesOutcomeUnknown == false)
        #expect(try await get(pool, "/3") == 200)
      }
      #expect(servers.map(\.requests) == [["3", "3", "3"], []])
    }
  }

  @Test("one that fails a request but is ready keeps its watches", arguments: ["/drop", "/never"])
  func failedRequest(path: String) async throws {
    try await withServers(2, patience: .seconds(2)) { (pool, servers) async throws in
      let watch = try await pool.send(OutgoingRequest(method: "GET", target: "/begin"), isRepeatable: true)
      let error = await #expect(throws: HTTPClientError.self) { try await get(pool, path) }
      #expect(error?.code == (path == "/never" ? .timedOut : .connectionLost))
      // The body of a watch that was cut would throw.
      let reader = Task { try await watch.body.collect(limit: 100) }
      try await Task.sleep(for: .milliseconds(500))
      reader.cancel()
      do { _ = try await reader.value } catch { #expect(error is CancellationError) }
    }
  }

  @Test("one that hangs under a watch is left though nothing else is asked, and a quiet one isn't")
  func hangingUnderWatch() async throws {
    try await withServers(2, patience: .seconds(3)) { (pool, servers) async throws in
      let watch = try await pool.send(OutgoingRequest(method: "GET", target: "/begin"), isRepeatable: true)
      try await Task.sleep(for: .milliseconds(3_500))
      #expect(try await get(pool, "/1") == 200)
      servers[0].hangs.store(true, ordering: .relaxed)
      await #expect(throws: HTTPClientError.self) { try await watch.body.collect(limit: 100) }
      #expect(try await get(pool, "/2") == 200)
      #expect(servers.map(\.requests) == [["begin", "1"], ["2"]])
    }
  }

  @Test("one that hangs is left by a standby, whose own deadline is shorter than the timeout")
  func hangingUnderDeadline() async throws {
    try await withServers(2, patience: .seconds(2)) { (pool, servers) async throws in
      servers[0].hangs.store(true, ordering: .relaxed)
      for _ in 0..<20 where servers[1].requests.isEmpty {
        _ = try? await within(.milliseconds(700)) { try await get(pool, "/never") }
      }
      #expect(!servers[1].requests.isEmpty)
    }
  }

  @Test("one that has no store is left")
  func unavailable() async throws {
    try await withServers(2) { (pool, servers) async throws in
      #expect(try await get(pool, "/busy") == 503)
      #expect(try await get(pool, "/6") == 200)
      #expect(servers.map(\.requests) == [["busy"], ["6"]])
    }
  }

  @Test("the first is asked again once it is ready, and not before")
  func returning() async throws {
    try await withServers(2) { (pool, servers) async throws in
      #expect(try await get(pool, "/busy") == 503)
      await pool.returnToFirst()
      #expect(try await get(pool, "/1") == 200)
      #expect(servers.map(\.requests) == [["busy", "readyz", "1"], []])

      try await servers[0].stop()
      await #expect(throws: HTTPClientError.self) { try await post(pool, "/drop") }
      #expect(try await post(pool, "/2") == 200)
      await pool.returnToFirst()
      #expect(try await post(pool, "/3") == 200)
      #expect(servers[1].requests == ["2", "3"])
    }
  }

  @Test("a healthy one that is left finishes its writes, and then loses its watches", arguments: [false, true])
  func leaving(forOtherServers: Bool) async throws {
    try await withServers(2) { (pool, servers) async throws in
      #expect(try await get(pool, "/busy") == 503)
      let watch = try await pool.send(OutgoingRequest(method: "GET", target: "/begin"), isRepeatable: true)
      let write = Task { try await post(pool, "/slow") }
      while !servers[1].requests.contains("slow") { try await Task.sleep(for: .milliseconds(5)) }
      if forOtherServers {
        try pool.replace(by: configuration([Kubeconfig.Server(host: "127.0.0.1", port: 1)]))
      } else {
        await pool.returnToFirst()
      }
      #expect(try await write.value == 200)
      await #expect(throws: HTTPClientError.self) { try await watch.body.collect(limit: 100) }
    }
  }

  @Test("all are asked before a request fails, each once")
  func none() async throws {
    try await withServers(3) { (pool, servers) async throws in
      for server in servers { try await server.stop() }
      await #expect {
        try await post(pool, "/7")
      } throws: { ($0 as? HTTPClientError)?.code == .cannotConnect }
    }
  }

  private func get(_ pool: ServerPool, _ path: String) async throws -> Int {
    try await exchange(pool, "GET", path)
  }

  private func post(_ pool: ServerPool, _ path: String) async throws -> Int {
    try await exchange(pool, "POST", path)
  }

  private func exchange(_ pool: ServerPool, _ method: String, _ path: String) async throws -> Int {
    let response = try await pool.send(
      OutgoingRequest(method: method, target: path), isRepeatable: method == "GET")
    _ = try await response.body.collect(limit: 100)
    return response.status
  }

  private func configuration(_ addresses: [Kubeconfig.Server]) throws -> Kubeconfig {
    var configuration = try Kubeconfig(
      text: """
        current-context: x
        contexts: [{name: x, context: {cluster: c, user: u}}]
        clusters: [{name: c, cluster: {server: 'https://127.0.0.1'}}]
        users: [{name: u, user: {token: secret}}]
        """, directory: "")
    configuration.authorityPEM = try #require(Certificate.shared).pem
    configuration.servers = addresses
    return configuration
  }

  private func withServers(
    _ count: Int, patience: TimeAmount? = nil,
    _ body: (ServerPool, [ScriptedServer]) async throws -> Void
  ) async throws {
    let certificate = try #require(Certificate.shared)
    var servers: [ScriptedServer] = []
    var addresses: [Kubeconfig.Server] = []
    for _ in 0..<count {
      let server = ScriptedServer(tls: try certificate.server)
      addresses.append(Kubeconfig.Server(host: "127.0.0.1", port: try await server.start()))
      servers.append(server)
    }
    do {
      try await body(try ServerPool(configuration(addresses), patience: patience), servers)
    } catch {
      for server in servers { try? await server.stop() }
      throw error
    }
    for server in servers { try? await server.stop() }
  }
}
