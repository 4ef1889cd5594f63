import NIOCore
import NIOEmbedded
import Primitives
import Testing

@testable import HTTP2

/// When a server acknowledges a PING.
@Suite struct PongDelayTests {
  typealias F = FrameBuilder
  private let estimate: UInt64 = HTTP2Connection.goBandwidthPing

  private final class Silent: HTTP2Delegate {
    func http2(_ handler: HTTP2Handler, headers: HeaderBlock, on stream: StreamID, endStream: Bool) {}
    func http2(_ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on stream: StreamID, endStream: Bool) {}
    func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on stream: StreamID) {}
    func http2(_ handler: HTTP2Handler, reset stream: StreamID, code: HTTP2ErrorCode) {}
    func http2Closed(_ handler: HTTP2Handler, error: (any Error)?) {}
  }

  /// A server with one open request. Its delay is so long that no test outlasts it.
  private struct Server {
    let handler: HTTP2Handler
    let channel: EmbeddedChannel

    init(delay: Duration? = .seconds(3_600), isSaturated: Bool = true) throws {
      var limits = HTTP2Limits()
      limits.pongDelay = delay
      (limits.keepAliveInterval, limits.keepAliveTimeout) = (.seconds(1 << 30), .seconds(1 << 30))
      handler = HTTP2Handler(connection: HTTP2Connection(role: .server, limits: limits), delegate: Silent())
      if isSaturated { handler.connection.isSaturated = { true } }
      channel = EmbeddedChannel(handler: handler)
      try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
      try channel.writeInbound(ByteBuffer(bytes: F.preface + F.settings() + F.headers(1)))
    }

    func respond(bytes: Int) {
      _ = handler.connection.sendHeaders(StreamID(1), HeaderTemplate([HeaderField(":status", "200")]))
      _ = handler.connection.sendData(StreamID(1), [UInt8](repeating: 0, count: bytes))
      handler.flush()
    }

    func ping(_ opaque: UInt64) throws {
      try channel.writeInbound(ByteBuffer(bytes: F.frame(FrameType.ping, F.bigEndian(opaque))))
    }

    /// The PINGs that were acknowledged since the last call.
    func takePongs() throws -> [UInt64] {
      var pongs: [UInt64] = []
      while var bytes = try channel.readOutbound(as: ByteBuffer.self) {
        while let head = bytes.readInteger(as: UInt32.self), let frame = bytes.readSlice(length: Int(head >> 8) + 5) {
          if head & 0xFF == FrameType.ping { pongs.append(frame.getInteger(at: 5) ?? 0) }
        }
      }
      return pongs
    }
  }

  @Test func `a bandwidth estimate waits under saturation, also through small responses`() throws {
    let server = try Server()
    server.respond(bytes: 100)
    try server.ping(estimate)
    _ = server.handler.connection.sendData(StreamID(1), [1, 2, 3])
    server.handler.flush()
    #expect(try server.takePongs() == [])
    server.channel.embeddedEventLoop.advanceTime(to: .now() + .hours(2))
    #expect(try server.takePongs() == [estimate])
  }

  @Test func `the acknowledgement joins bulk data, or any write once it is due`() throws {
    let server = try Server()
    server.respond(bytes: 100)
    try server.ping(estimate)
    _ = server.handler.connection.sendData(StreamID(1), [UInt8](repeating: 0, count: PongDelay.bulkBytes))
    server.handler.flush()
    #expect(try server.takePongs() == [estimate])
    try server.ping(estimate)
    #expect(try server.takePongs() == [])
    server.handler.connection.now = server.handler.connection.pong.due
    _ = server.handler.connection.sendData(StreamID(1), [1])
    server.handler.flush()
    #expect(try server.takePongs() == [estimate])
  }

  @Test func `a keep-alive releases the estimate, in order`() throws {
    let server = try Server()
    server.respond(bytes: 100)
    try server.ping(estimate)
    try server.ping(0)
    #expect(try server.takePongs() == [estimate, 0])
  }

  @Test(arguments: ["not saturated", "another client's PING", "a full window", "no delay"])
  func `other PINGs are acknowledged at once`(cause: String) throws {
    let server = try cause == "no delay" ? Server(delay: nil) : Server(isSaturated: cause != "not saturated")
    server.respond(bytes: cause == "a full window" ? 100_000 : 100)
    let opaque: UInt64 = cause == "another client's PING" ? 1 : estimate
    try server.ping(opaque)
    #expect(try server.takePongs() == [opaque])
  }
}
