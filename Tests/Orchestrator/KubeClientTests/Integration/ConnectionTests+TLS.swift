import NIOCore
import NIOEmbedded
import TestKit
import Testing

@testable import HTTP1Client

extension ConnectionTests {
  @Test("speaks TLS: the handshake needs no reader, and a long body fits through", .needs("openssl"))
  func tls() async throws {
    let certificate = try #require(Certificate.shared)
    try await withServer(certificate: certificate) { pool, server in
      for size in [5, 3_000_000, 7] {
        let response = try await pool.send(
          OutgoingRequest(method: "GET", target: "/\(size)"), isRepeatable: true)
        #expect(try await response.body.collect(limit: 1 << 24).count == size)
      }
      #expect(server.connections == 1)
    }
  }
}
