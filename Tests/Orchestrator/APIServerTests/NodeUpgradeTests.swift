import HTTPServer
import KubeAPI
import NIOHTTP1
import NIOPosix
import TestKit
import Testing

@testable import RequestHandlers

/// Connections to nodes and other servers that leave HTTP.
@Suite("An upgraded connection", .timeLimit(.minutes(1)))
struct NodeUpgradeTests {
  /// The bytes and the end may arrive together with the answer's head.
  @Test("brings what a server says that leaves at once")
  func shortSpeech() async throws {
    let server = try RudeServer(
      .answers("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: greeting\r\n\r\nhello"))
    for _ in 0..<50 {
      let head = HTTPRequestHead(
        version: .http1_1, method: .GET, uri: "/", headers: ["connection": "Upgrade", "upgrade": "greeting"])
      let answer = try await NodeConnector.upgrade(
        head, host: "127.0.0.1", port: server.port, tls: nil, node: nil, group: .singleton)
      guard case .upgraded(_, let stream) = answer else {
        Issue.record("\(answer)")
        return
      }
      var heard: [UInt8] = []
      while let piece = try await stream.read() { heard += piece }
      #expect(String(decoding: heard, as: UTF8.self) == "hello")
    }
  }
}
