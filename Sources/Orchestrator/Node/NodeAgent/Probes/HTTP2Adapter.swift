import HTTP2
import Linux
import NIOCore
import NIOHTTP1
import NIOTLS

/// Carries a connection's one GET by HTTP/2 if the server has chosen that in the TLS handshake.
///
/// ```
/// TLS ── [HTTP2Handler] ── HTTP/1 codec ── HTTP2Adapter ── the pool's exchange
/// ```
///
/// `HTTP2Handler` takes all bytes, so the codec stays idle. The exchange sees the same messages with either version.
final class HTTP2Adapter: ChannelDuplexHandler, HTTP2Delegate {
  typealias InboundIn = HTTPClientResponsePart
  typealias InboundOut = HTTPClientResponsePart
  typealias OutboundIn = HTTPClientRequestPart
  typealias OutboundOut = HTTPClientRequestPart

  static let protocols: [String] = ["h2", "http/1.1"]
  /// The headers that HTTP/2 forbids or replaces (RFC 9113, section 8.2.2), and the length of a body that a GET lacks.
  private static let omitted: Set<String> = [
    "connection", "content-length", "host", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade",
  ]

  private let http1: any ChannelHandler
  private var http2: HTTP2Handler?
  private var context: ChannelHandlerContext?
  /// The writes that wait for the handshake; nil after it.
  private var held: [(data: NIOAny, promise: EventLoopPromise<Void>?)]? = []

  init(http1: any ChannelHandler) { self.http1 = http1 }

  func handlerAdded(context: ChannelHandlerContext) { self.context = context }

  func handlerRemoved(context: ChannelHandlerContext) {
    (self.context, http2) = (nil, nil)
    for write in held.take() ?? [] { write.promise?.fail(ChannelError.ioOnClosedChannel) }
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    guard case .handshakeCompleted(let chosen)? = event as? TLSUserEvent else {
      return context.fireUserInboundEventTriggered(event)
    }
    if chosen == "h2" {
      let handler: HTTP2Handler = HTTP2Handler(connection: HTTP2Connection(role: .client), delegate: self)
      do { try context.pipeline.syncOperations.addHandler(handler, position: .before(http1)) } catch {
        return context.fireErrorCaught(error)
      }
      http2 = handler
    }
    for (data, promise) in held.take() ?? [] { write(context: context, data: data, promise: promise) }
    context.flush()
  }

  func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
    guard held == nil else {
      held?.append((data, promise))
      return
    }
    guard let http2 else { return context.write(data, promise: promise) }
    promise?.succeed()
    guard case .head(let head) = unwrapOutboundIn(data) else { return }
    var fields: [HeaderField] = [
      HeaderField(":method", head.method.rawValue), HeaderField(":scheme", "https"), HeaderField(":path", head.uri),
      HeaderField(":authority", head.headers.first(name: "host") ?? ""),
    ]
    for (name, value) in head.headers where !Self.omitted.contains(name.lowercased()) {
      fields.append(HeaderField(name.lowercased(), value.trimmingSpace))
    }
    let stream: StreamID? = http2.connection.openStream(HeaderTemplate(fields, isReusable: false), endStream: true)
    if stream == nil { http2.close() } else { http2.flush() }
  }

  private func deliver(_ part: HTTPClientResponsePart, endsStream: Bool = false) {
    context?.fireChannelRead(wrapInboundOut(part))
    if endsStream { deliver(.end(nil)) }
  }

  func http2(_ handler: HTTP2Handler, headers: HeaderBlock, on stream: StreamID, endStream: Bool) {
    var head: HTTPResponseHead = HTTPResponseHead(version: .http2, status: .init(statusCode: headers.status))
    for (name, value) in headers.copyFields() where name.allSatisfy(\.isASCII) && !name.hasPrefix(":") {
      head.headers.add(name: name, value: value)
    }
    deliver(.head(head), endsStream: endStream)
  }

  func http2(_ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on stream: StreamID, endStream: Bool) {
    deliver(.body(ByteBuffer(bytes: data)), endsStream: endStream)
  }

  func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on stream: StreamID) { deliver(.end(nil)) }

  func http2(_ handler: HTTP2Handler, reset stream: StreamID, code: HTTP2ErrorCode) {
    context?.fireErrorCaught(HandlerRunner.HookFailure(description: "stream error: stream ID 1; \(code)"))
  }

  /// The exchange sees the channel's end by itself.
  func http2Closed(_ handler: HTTP2Handler, error: (any Error)?) {}
}
