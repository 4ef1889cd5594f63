import NIOCore
import NIOHTTP1

/// Encodes an HTTP/1.1 response, and determines how its body is delimited. Source: RFC 9112, sections 4 to 7.
///
/// NIO's encoder takes head, body and end one by one through four handlers. Here they make one buffer, and one TLS record.
enum HTTP1Framing: Equatable {
  /// Statuses 1xx, 204 and 304.
  case noBody
  case length(Int)
  case chunked
  /// The body is sent unframed. The handler's own `Content-Length` or the end of the connection delimits it.
  case asItComes

  init(_ response: HTTPResponse, version: HTTPVersion) {
    if response.status < 200 || response.status == 204 || response.status == 304 {
      self = .noBody
    } else if case .bytes(let bytes) = response.body {
      self = .length(bytes.count)
    } else {
      self = version == .http1_1 && !response.fields.contains("Content-Length") ? .chunked : .asItComes
    }
  }

  /// - Parameter body: body bytes to send in the same buffer as the head.
  /// - Returns: nil if a header field contains a byte that would allow header injection or response splitting.
  func head(of response: HTTPResponse, version: HTTPVersion, closes: Bool, body: [UInt8] = []) -> ByteBuffer? {
    // Small writes to an array take fewer instructions than those to a `ByteBuffer`.
    var head: [UInt8] = []
    head.reserveCapacity(512)
    func add(_ text: String) { head.append(contentsOf: text.utf8) }
    func add(_ name: String, _ value: String) {
      add(name)
      add(": ")
      add(value)
      add("\r\n")
    }
    add(version == .http1_0 ? "HTTP/1.0 " : "HTTP/1.1 ")
    add(String(response.status))
    add(" ")
    add(HTTPResponseStatus(statusCode: response.status).reasonPhrase)
    add("\r\n")
    for field in response.fields.fields where !replaces(field.name, closes: closes) {
      guard field.isWellFormed else { return nil }
      add(field.name, field.value)
    }
    add("Date", HTTPDate.now())
    if case .length(let length) = self { add("Content-Length", String(length)) }
    if closes { add("Connection", "close") }
    if self == .chunked { add("transfer-encoding", "chunked") }
    add("\r\n")
    var buffer: ByteBuffer = ByteBufferAllocator().buffer(capacity: head.count + body.count)
    buffer.writeBytes(head)
    if self != .noBody { buffer.writeBytes(body) }
    return buffer
  }

  private func replaces(_ name: String, closes: Bool) -> Bool {
    name.isEqual(ignoringCaseTo: "Transfer-Encoding") || closes && name.isEqual(ignoringCaseTo: "Connection")
      || self != .asItComes && name.isEqual(ignoringCaseTo: "Content-Length")
  }

  /// A piece of a streamed body. An empty one ends it.
  func piece(_ bytes: [UInt8]) -> ByteBuffer {
    guard self == .chunked else { return self == .noBody ? ByteBuffer() : ByteBuffer(bytes: bytes) }
    var buffer = ByteBufferAllocator().buffer(capacity: bytes.count + 20)
    buffer.writeString(String(bytes.count, radix: 16))
    buffer.writeStaticString("\r\n")
    buffer.writeBytes(bytes)
    buffer.writeStaticString("\r\n")
    return buffer
  }
}

extension HTTPFields.Field {
  /// A token for a name, and no control character but tabs in the value. Source: RFC 9110, sections 5.1 and 5.5.
  fileprivate var isWellFormed: Bool {
    var (name, value) = (name, value)
    return name.withUTF8 { !$0.isEmpty && $0.allSatisfy(Self.isInTokens) }
      && value.withUTF8 { $0.allSatisfy { $0 >= 0x20 && $0 != 0x7F || $0 == UInt8(ascii: "\t") } }
  }

  private static func isInTokens(_ byte: UInt8) -> Bool {
    switch Unicode.Scalar(byte) {
    case "a"..."z", "A"..."Z", "0"..."9", "#"..."'", "^"..."`", "!", "*", "+", "-", ".", "|", "~": true
    default: false
    }
  }
}
