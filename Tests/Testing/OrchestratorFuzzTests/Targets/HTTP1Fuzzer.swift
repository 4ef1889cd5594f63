import HTTP2
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Primitives

@testable import ReverseProxy

/// The Ingress reads the same requests and responses however the bytes are cut. What it forwards is one request with the
/// same body, to its own parser and to NIO's: no request hides in another.
enum HTTP1Fuzzer: Fuzzer {
  private struct Message: Equatable {
    /// Method, target, status and reason.
    var start: [[UInt8]]
    var fields: [HeaderField]
    /// The head that a backend would get; empty for a response.
    var forwarded: [UInt8]
    var isForwardedInChunks: Bool
    var body: [UInt8] = []
    /// Nil until the message is complete.
    var trailers: [HeaderField]?
  }

  private struct Connection: Equatable {
    var messages: [Message] = []
    var refusal: Refusal?
  }

  static func run(_ bytes: [UInt8]) -> Bool {
    let isResponse = bytes.starts(with: "HTTP".utf8)
    let whole = read(bytes, cut: bytes.count, isResponse: isResponse)
    // An unfinished head is parsed again for each piece.
    let cut = read(bytes, cut: bytes.pieceSize + bytes.count / 64, isResponse: isResponse)
    invariant(whole == cut, "the same bytes, cut differently, read differently")
    for message in whole.messages where !isResponse { checkForwarding(message) }
    return whole.refusal == nil && whole.messages.last?.trailers != nil
  }

  private static func read(_ bytes: [UInt8], cut: Int, isResponse: Bool) -> Connection {
    var connection = Connection()
    let head = MessageHead()
    var body = BodyReader()
    var (offset, end) = (0, 0)
    bytes.withUnsafeBytes { all in
      do throws(Refusal) {
        while end < all.count {
          end = min(end + cut, all.count)
          while offset < end {
            if body.isDone {
              let rest = all.part(offset, end)
              guard let size = try isResponse ? head.parseResponse(rest) : head.parseRequest(rest) else { break }
              invariant(
                size <= ProxyLimits.headBytes && head.fields.count <= ProxyLimits.headFields, "a head too large")
              offset += size
              body = BodyReader(after: head)
              connection.messages.append(message(head, hasBody: !body.isDone, isResponse: isResponse))
            }
            let last = connection.messages.count - 1
            while let piece = try body.next(in: all.part(0, end), at: &offset) {
              connection.messages[last].body += piece
            }
            guard body.isDone else { break }
            connection.messages[last].trailers = body.trailers
          }
        }
      } catch {
        connection.refusal = error
      }
    }
    return connection
  }

  private static func message(_ head: MessageHead, hasBody: Bool, isResponse: Bool) -> Message {
    let origin = Origin(remote: nil, local: nil, isTLS: false)
    let request =
      isResponse ? ForwardedRequest() : ForwardedRequest(head, target: head.target, hasBody: hasBody, from: origin)
    return Message(
      start: [Array(head.method), Array(head.target), Array(String(head.status).utf8), Array(head.reason)],
      fields: head.fields.map { HeaderField(name: $0.name.map(\.lowercased), value: Array($0.value)) },
      forwarded: Array(request.head.readableBytesView), isForwardedInChunks: request.isChunked)
  }

  private static func checkForwarding(_ message: Message) {
    // The Ingress answers CONNECT itself.
    guard let trailers = message.trailers, message.start[0].text != "CONNECT" else { return }
    var wire = ByteBuffer(bytes: message.forwarded)
    if message.isForwardedInChunks {
      message.body.withUnsafeBytes { wire.putChunk($0) }
      wire.putLastChunk(trailers: trailers)
    } else {
      wire.writeBytes(message.body)
    }
    let again = read(Array(wire.readableBytesView), cut: wire.readableBytes, isResponse: false)
    // The proxy's own fields may take a head over the limits.
    if again.refusal == .headTooLarge { return }
    invariant(again.refusal == nil && again.messages.count == 1, "one request is forwarded as none or several")
    let copy = again.messages[0]
    invariant(copy.start == message.start && copy.body == message.body, "a request changes when it is forwarded")
    invariant(copy.trailers == trailers, "trailers change when they are forwarded")
    let addresses = copy.fields.filter { $0.name.text == "x-forwarded-for" }
    invariant(addresses.map(\.value.text) == ["unknown"], "a client names its own address")
    invariant(bodiesForNIO(wire).map { $0 == [message.body] } ?? true, "a backend would read other requests")
  }

  /// - Returns: the bodies of the complete requests; nil if NIO refuses the bytes, as it does unknown methods.
  private static func bodiesForNIO(_ wire: ByteBuffer) -> [[UInt8]]? {
    let channel = EmbeddedChannel(handler: ByteToMessageHandler(HTTPRequestDecoder()))
    defer { _ = try? channel.finish() }
    guard (try? channel.writeInbound(wire)) != nil else { return nil }
    var bodies: [[UInt8]] = []
    var body: [UInt8] = []
    while let part = try? channel.readInbound(as: HTTPServerRequestPart.self) {
      switch part {
      case .head: body = []
      case .body(let piece): body += piece.readableBytesView
      case .end: bodies.append(body)
      }
    }
    return bodies
  }

  static let seeds: [[UInt8]] = [
    "GET /a?b=c HTTP/1.1\r\nHost: a\r\nCookie: a=1\r\nX-Forwarded-For: 10.0.0.1\r\nCookie: b=2\r\nTE: trailers\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 27\r\nExpect: 100-continue\r\n\r\nGET /b HTTP/1.1\r\nHost:b\r\n\r\n"
      + "GET http://b:80/c HTTP/1.0\r\nConnection: keep-alive, X-Hop\r\nX-Hop: 1\r\n\r\n",
    "PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n3;a=b\r\nabc\r\n0A\r\n0123456789\r\n0\r\nSum: 1\r\n\r\n",
    "GET /chat HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
    "HTTP/1.1 100 Continue\n\nHTTP/1.0 200 OK\r\nContent-Length: 2\r\nSet-Cookie: a=1\r\n\r\nok",
    "HTTP/1.1 200\r\nContent-Type: application/grpc\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n",
  ].bytes
}
