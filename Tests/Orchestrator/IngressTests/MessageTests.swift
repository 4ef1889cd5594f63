import HTTP2
import NIOCore
import Testing

@testable import ReverseProxy

@Suite struct ProxyMessageTests {
  /// What a backend gets for a request's head; nil while the head is incomplete.
  private func forward(_ text: String) throws -> String? {
    try Array(text.utf8).withUnsafeBytes { bytes in
      let head = MessageHead()
      guard try head.parseRequest(bytes) != nil else { return nil }
      let origin = Origin(
        remote: try SocketAddress(ipAddress: "::ffff:192.0.2.7", port: 5_000),
        local: try SocketAddress(ipAddress: "192.0.2.1", port: 443), isTLS: true)
      let hasBody = !BodyReader(after: head).isDone
      return String(buffer: ForwardedRequest(head, target: head.target, hasBody: hasBody, from: origin).head)
    }
  }

  @Test("A backend gets our account of the client, and no field of the client's connection")
  func forwarding() throws {
    let lines = [
      "POST http://shop.test/a?b HTTP/1.1", "Host: other.test", "X-Forwarded-For: 1.1.1.1", "x_real_ip: 1.1.1.1",
      "Forwarded: for=1.1.1.1", "Connection: close, X-Hop, X-Forwarded-For, Content-Length", "X-Hop: 1", "Proxy: evil",
      "X-Scheme: https", "X.Forwarded.For: 1.1.1.1", "X-Original-Forwarded-For: 1.1.1.1",
      "Cookie: a=1", "Accept:\t*/* ", "Cookie: b=2", "Content-Length: 3", "Upgrade: websocket", "", "",
    ]
    let expected = [
      "POST /a?b HTTP/1.1", "Host: shop.test", "X-Forwarded-Host: shop.test", "X-Forwarded-For: 192.0.2.7",
      "X-Real-IP: 192.0.2.7", "X-Forwarded-Proto: https", "X-Forwarded-Port: 443", "Accept: */*", "Cookie: a=1; b=2",
      "Content-Length: 3", "", "",
    ]
    let request = lines.joined(separator: "\r\n")
    #expect(try forward(request) == expected.joined(separator: "\r\n"))
    for length in 0..<request.utf8.count {
      #expect(try forward(String(decoding: request.utf8.prefix(length), as: UTF8.self)) == nil)
    }
  }

  @Test(
    "No tunnel is opened for HTTP itself", arguments: [("websocket", true), ("h2c", false), ("websocket, H2C", false)])
  func upgrades(name: String, isForwarded: Bool) throws {
    let head = try #require(try forward("GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: \(name)\r\n\r\n"))
    #expect(head.hasSuffix("Upgrade: \(name)\r\n\r\n") == isForwarded)
  }

  @Test(
    "A head that could be read in two ways is refused",
    arguments: [
      ("Content-Length: 1\r\nTransfer-Encoding: chunked", 400), ("Content-Length: 1\r\nContent-Length: 2", 400),
      ("Content-Length: +1", 400), ("Content-Length: 1, 1", 400), ("Content-Length: 99999999999999999999", 400),
      ("Transfer-Encoding : chunked", 400), ("Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked", 400),
      ("Transfer-Encoding: gzip, chunked", 501), ("A: b\r\n c", 400), ("A: b\nC: d", 400), ("A: b\rC: d", 400),
      ("A: \0", 400), (": b", 400), ("Host: b", 400), ("A: " + String(repeating: "b", count: 70_000), 431),
      (String(repeating: "A: b\r\n", count: 300) + "A: b", 431),
    ] as [(String, Int)])
  func ambiguity(fields: String, status: Int) {
    let refusal = #expect(throws: Refusal.self) { try forward("POST / HTTP/1.1\r\nHost: a\r\n\(fields)\r\n\r\n") }
    #expect(refusal?.rawValue == status)
  }

  /// Feeds a chunked body in pieces of one size, as a socket would.
  private func dechunk(_ text: String, by size: Int) throws -> (body: String, trailers: [HeaderField], rest: Int) {
    let head = MessageHead()
    try head.add(Bytes(text: "Transfer-Encoding"), Bytes(text: "chunked"))
    var (reader, body, offset) = (BodyReader(after: head), [UInt8](), 0)
    let bytes = Array(text.utf8)
    for end in stride(from: size, to: bytes.count + size, by: size) {
      try bytes.prefix(end).withUnsafeBytes { while let piece = try reader.next(in: $0, at: &offset) { body += piece } }
    }
    #expect(reader.isDone)
    return (String(decoding: body, as: UTF8.self), reader.trailers, bytes.count - offset)
  }

  @Test("A chunked body is the same however it is cut", arguments: [1, 2, 3, 7, 1_000])
  func chunks(size: Int) throws {
    let read = try dechunk("3;a=b\r\nabc\r\n00A\r\n0123456789\r\n0\r\nSum: 1\r\nHost: b\r\n\r\nNEXT", by: size)
    #expect(read.body == "abc0123456789" && read.trailers == [HeaderField("sum", "1")] && read.rest == 4)
  }

  @Test(arguments: [
    "3\nabc\r\n0\r\n\r\n", "3\r\nabcd\r\n0\r\n\r\n", "0x3\r\nabc\r\n", "-1\r\n", "\r\n", "3;a\nb\r\nabc\r\n",
    "10000000000000003\r\nabc\r\n", "0\r\n\n", "3;" + String(repeating: "a", count: 2_000),
  ])
  func brokenChunks(text: String) {
    #expect(throws: Refusal.self) { try dechunk(text, by: 1_000) }
  }

  @Test("A request that may have had its effect is repeated only if it is idempotent")
  func retries() {
    let all: [BackendFailure] = [
      .refused(""), .connectTimedOut, .unread, .closed(wasReused: true), .silent, .invalidResponse,
    ]
    #expect(all.filter { $0.allowsRetry(isIdempotent: false) } == Array(all.prefix(3)))
    #expect(all.filter { $0.allowsRetry(isIdempotent: true) } == Array(all.prefix(5)))
  }
}
