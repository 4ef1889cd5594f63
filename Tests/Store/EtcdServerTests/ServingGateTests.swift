import EtcdServer
import TestKit
import Testing

/// A member that listens, but doesn't serve clients yet.
@Suite struct ServingGateTests {
  @Test func `a client that came early gets its response without sending more`() async throws {
    try await World.with(loops: 1, isServing: false) { world, _ in
      let early = try LoopbackConnection(port: world.port)
      let (settings, ping): ([UInt8], [UInt8]) = ([0, 0, 0, 4, 0, 0, 0, 0, 0], [0, 0, 8, 6, 0, 0, 0, 0, 0])
      early.send(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + settings + ping + Array("too soon".utf8))
      // The only event loop has read those bytes by the time it has answered a later connection.
      #expect(Loopback.get(port: world.port, path: "/livez")?.hasPrefix("HTTP/1.1 200") == true)
      #expect(early.receiveAll(seconds: 0.05).bytes.isEmpty)

      world.server.serve()
      var received: [UInt8] = []
      let isAnswered = waitUntil(seconds: 5) {
        received += early.receiveAll(seconds: 0.01).bytes
        return received.contains("too soon".utf8)
      }
      #expect(isAnswered)
    }
  }

  @Test(arguments: ["/health", "/readyz"])
  func `a health check fails until clients are served`(path: String) async throws {
    try await World.with(isServing: false) { world, _ in
      let before = try #require(Loopback.get(port: world.port, path: path))
      #expect(before.hasPrefix("HTTP/1.1 503") && before.contains("doesn't serve clients yet"))
      world.server.serve()
      #expect(Loopback.get(port: world.port, path: path)?.hasPrefix("HTTP/1.1 200") == true)
    }
  }
}
