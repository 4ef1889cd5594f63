import NIOCore
import NIOEmbedded
import Primitives
import Testing

@testable import HTTP2

/// When a server acknowledges a PING.
@Suite struct PongDelayTests {
  typealias F = FrameBuilder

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

    init(delay: Duration? = .seconds(3_600)) throws {
      var limits = HTTP2Limits()
      limits.pongDelay = delay
      (limits.keepAliveInterval, limits.keepAliveTimeout) = (.seconds(1 << 30), .seconds(1 << 30))
      handler = HTTP2Handler(connection: HTTP2Connection(role: .server, limits: limits), delegate: Silent())
      channel = EmbeddedChannel(handler: handler)
      try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
      try channel.writeInbound(ByteBuffer(bytes: F.preface + F.settings() + F.headers(1)))
    }

    func respond(bytes: Int) {
      _ = handler.connection.sendHeaders(StreamID(1), HeaderTemplate([HeaderField(":status", "200")]))
      _ = handler.connection.sendData(StreamID(1), [UInt8](repeating: 0, count: bytes))
      handler.flush()
    }

    func ping(_ opaque: UInt64, afterSilence: Bool = false) throws {
      handler.connection.lastReceived = afterSilence ? .origin : HTTP2Handler.now().advanced(by: .seconds(60))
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

  @Test func `a PING after a small response waits, also through further small ones`() throws {
    let server = try Server()
    server.respond(bytes: 100)
    try server.ping(1)
    _ = server.handler.connection.sendData(StreamID(1), [1, 2, 3])
    server.handler.flush()
    #expect(try server.takePongs() == [])
    server.channel.embeddedEventLoop.advanceTime(to: .now() + .hours(2))
    #expect(try server.takePongs() == [1])
  }

  @Test func `the acknowledgement joins bulk data, or any write once it is due`() throws {
    let server = try Server()
    server.respond(bytes: 100)
    try server.ping(1)
    _ = server.handler.connection.sendData(StreamID(1), [UInt8](repeating: 0, count: PongDelay.bulkBytes))
    server.handler.flush()
    #expect(try server.takePongs() == [1])
    try server.ping(2)
    #expect(try server.takePongs() == [])
    server.handler.connection.now = server.handler.connection.pong.due
    _ = server.handler.connection.sendData(StreamID(1), [1])
    server.handler.flush()
    #expect(try server.takePongs() == [2])
  }

  @Test func `a second PING releases the first, in order`() throws {
    let server = try Server()
    server.respond(bytes: 100)
    try server.ping(1)
    try server.ping(2)
    #expect(try server.takePongs() == [1, 2])
  }

  @Test(arguments: ["no response", "silence", "a full window", "no delay"])
  func `other PINGs are acknowledged at once`(cause: String) throws {
    let server = try cause == "no delay" ? Server(delay: nil) : Server()
    if cause != "no response" { server.respond(bytes: cause == "a full window" ? 100_000 : 100) }
    try server.ping(1, afterSilence: cause == "silence")
    #expect(try server.takePongs() == [1])
  }
}
