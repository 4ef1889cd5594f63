import NIOCore
import NIOEmbedded
import Testing

@testable import HTTP1Client

/// The HTTP client against a scripted server in the clear.
@Suite("An HTTP connection", .timeLimit(.minutes(1)))
struct ConnectionTests {
  @Test("is used again for the next request")
  func reuse() async throws {
    try await withServer { pool, server in
      for _ in 0..<20 {
        let response = try await pool.send(
          OutgoingRequest(method: "GET", target: "/5"), isRepeatable: true)
        #expect(response.status == 200)
        #expect(try await response.body.collect(limit: 100).count == 5)
      }
      #expect(server.connections == 1)
    }
  }

  @Test("lets go of who waits for it when it has ended")
  func release() throws {
    final class Owner {}
    let channel = EmbeddedChannel()
    var owner: Owner? = Owner()
    weak let known = owner
    let handler = HTTPExchangeHandler(channel: channel) { [owner] in _ = owner }
    try channel.pipeline.syncOperations.addHandler(handler)
    owner = nil
    #expect(known != nil)
    _ = try channel.finish()
    #expect(known == nil)
  }

  @Test("delivers a long body to a slow reader")
  func longBody() async throws {
    try await withServer { pool, _ in
      let response = try await pool.send(
        OutgoingRequest(method: "GET", target: "/8000000"), isRepeatable: true)
      var count = 0
      for try await piece in response.body {
        count += piece.count
        if count < 1_000_000 { try await Task.sleep(for: .milliseconds(1)) }
      }
      #expect(count == 8_000_000)
    }
  }

  @Test("isn't cut off by readers of earlier bodies", arguments: [4])
  func concurrent(tasks: Int) async throws {
    try await withServer { pool, _ in
      try await withThrowingTaskGroup(of: Void.self) { group in
        for _ in 0..<tasks {
          group.addTask {
            for round in 1...100 {
              let size = round * 997 % 60_000
              let response = try await pool.send(
                OutgoingRequest(method: "GET", target: "/\(size)"), isRepeatable: false)
              #expect(try await response.body.collect(limit: 1 << 20).count == size)
            }
          }
        }
        try await group.waitForAll()
      }
    }
  }

  @Test("ends when its request is cancelled, and the next one gets another")
  func cancellation() async throws {
    try await withServer { pool, server in
      let waiting = Task {
        try await pool.send(OutgoingRequest(method: "GET", target: "/never"), isRepeatable: true)
      }
      try await Task.sleep(for: .milliseconds(50))
      waiting.cancel()
      await #expect(throws: CancellationError.self) { try await waiting.value }
      let response = try await pool.send(
        OutgoingRequest(method: "GET", target: "/3"), isRepeatable: true)
      #expect(try await response.body.collect(limit: 10).count == 3)
    }
  }

  @Test("isn't asked for a request that was cancelled before")
  func earlyCancellation() async throws {
    try await withServer { pool, _ in
      let request = Task {
        withUnsafeCurrentTask { $0?.cancel() }
        return try await pool.send(OutgoingRequest(method: "GET", target: "/3"), isRepeatable: true)
      }
      await #expect(throws: CancellationError.self) { try await request.value }
    }
  }

  @Test("that never answers times out")
  func timeout() async throws {
    try await withServer { pool, _ in
      await #expect {
        try await pool.send(
          OutgoingRequest(method: "GET", target: "/never"), headTimeout: .milliseconds(50),
          isRepeatable: true)
      } throws: {
        ($0 as? HTTPClientError)?.code == .timedOut
      }
    }
  }

  @Test("ends a body that stalls, but not one whose reader does")
  func stalledBody() async throws {
    try await withServer { other, _ in
      var settings = other.settings
      settings.bodyTimeout = .seconds(1)
      let pool = try HTTPConnectionPool(settings: settings)
      defer { pool.close() }
      let unread = try await pool.send(OutgoingRequest(method: "GET", target: "/8000000"), isRepeatable: true)
      try await Task.sleep(for: .milliseconds(300))
      let stalled = try await pool.send(OutgoingRequest(method: "GET", target: "/begin"), isRepeatable: true)
      let error = await #expect(throws: HTTPClientError.self) { try await stalled.body.collect(limit: 100) }
      #expect(error?.code == .timedOut)
      #expect(try await unread.body.collect(limit: 8_000_000).count == 8_000_000)
    }
  }

  func withServer(
    certificate: Certificate? = nil,
    _ body: (HTTPConnectionPool, ScriptedServer) async throws -> Void
  ) async throws {
    let server = ScriptedServer(tls: try certificate?.server)
    let port = try await server.start()
    let pool = try HTTPConnectionPool(
      settings: HTTPConnectionPool.Settings(
        host: "127.0.0.1", port: port, tls: try certificate?.client))
    do {
      try await body(pool, server)
    } catch {
      pool.close()
      try await server.stop()
      throw error
    }
    pool.close()
    try await server.stop()
  }
}
