import EtcdProto
import Foundation
import TestKit
import Testing

@testable import EtcdServer

@Suite(.timeLimit(.minutes(2))) struct WebAccessTests {
  private static let put: String = #"{"key":"YQ==","value":"YQ=="}"#

  private func ask(_ port: Int, _ line: String, _ headers: [String], body: String = "") throws -> String {
    let connection = try LoopbackConnection(port: port)
    connection.send(
      (["\(line) HTTP/1.1", "Content-Length: \(body.count)"] + headers + ["", body]).joined(separator: "\r\n"))
    var answer = ""
    _ = waitUntil(seconds: 30) {
      answer += String(decoding: connection.receiveAll(seconds: 0.02).bytes, as: UTF8.self)
      return answer.contains("\r\n\r\n")
    }
    return answer
  }

  @Test func onlyListedPagesAndNamesAreServed() async throws {
    var settings = EtcdServerSettings()
    settings.webAccess = WebAccess(origins: ["https://ui.test"], hosts: ["localhost"], allowsAddresses: true)
    try await World.with(settings) { world, client in
      let (host, page) = ("Host: 127.0.0.1:2379", "Origin: https://page.test")
      let upgrade = [
        "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13",
        "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
      ]
      let requests: [(line: String, headers: [String], status: Int)] = [
        ("POST /v3/kv/put", [host, page, "Content-Type: text/plain"], 403),
        ("POST /v3beta/kv/put", [host, "Origin: null"], 403), ("OPTIONS /v3/kv/put", [host, page], 403),
        ("GET /metrics", [host, page], 403), ("GET /v3/watch", [host, page] + upgrade, 403),
        ("POST /v3/kv/put", ["Host: page.test:2379"], 421), ("GET /debug/vars", ["Host: 127.0.0.1.page.test"], 421),
        ("GET /v3/watch", ["Host: page.test"] + upgrade, 421), ("GET /version", ["Host: LocalHost:1"], 200),
        ("GET /version", ["Host: [::1]:2379"], 200),
        ("GET /v3/watch", [host, "Origin: http://127.0.0.1:2379"] + upgrade, 101),
      ]
      for (line, headers, status) in requests {
        let answer = try ask(world.port, line, headers, body: line.hasPrefix("POST") ? Self.put : "")
        #expect(answer.hasPrefix("HTTP/1.1 \(status)"), "\(line) \(headers): \(answer)")
        #expect(!answer.contains("access-control-allow-origin"), "\(line) \(headers)")
      }
      #expect(try await client.range("a").kvs.isEmpty)

      let answer = try ask(world.port, "POST /v3/kv/put", [host, "Origin: https://ui.test"], body: Self.put)
      #expect(answer.hasPrefix("HTTP/1.1 200") && answer.contains("access-control-allow-origin: https://ui.test\r\n"))
    }
  }

  @Test func etcdsDefaultsServeEverybody() async throws {
    try await World.with(EtcdServerSettings()) { world, _ in
      let answer = try ask(
        world.port, "POST /v3/kv/put", ["Host: page.test", "Origin: https://page.test"], body: Self.put)
      #expect(answer.hasPrefix("HTTP/1.1 200") && answer.contains("access-control-allow-origin: *\r\n"))
    }
  }
}
