import NIOCore
import NIOEmbedded
import Testing

@testable import HTTP2

/// When a server answers a PING.
@Suite struct PongDelayTests {
  typealias F = FrameBuilder

  private final class Silent: HTTP2Delegate {
    func http2(_ handler: HTTP2Handler, headers: HeaderBlock, on stream: StreamID, endStream: Bool) {}
    func http2(_ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on stream: StreamID, endStream: Bool) {}
    func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on stream: StreamID) {}
    func http2(_ handler: HTTP2Handler, reset stream: StreamID, code: HTTP2ErrorCode) {}
    func http2Closed(_ handler: HTTP2Handler, error: (any Error)?) {}
  }

  @Test("At once where it comes alone; beside a request with the response, or after 100 ms", arguments: [false, true])
  func delay(hasRequest: Bool) throws {
    let channel = EmbeddedChannel(handler: HTTP2Handler(connection: HTTP2Connection(role: .server), delegate: Silent()))
    try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
    try channel.writeInbound(ByteBuffer(bytes: F.preface + F.settings()))
    while try channel.readOutbound(as: ByteBuffer.self) != nil {}
    let payload: [UInt8] = [1, 2, 3, 4, 5, 6, 7, 8]
    try channel.writeInbound(ByteBuffer(bytes: F.frame(FrameType.ping, payload) + (hasRequest ? F.headers(1) : [])))
    if hasRequest {
      #expect(try channel.readOutbound(as: ByteBuffer.self) == nil)
      channel.embeddedEventLoop.advanceTime(by: .milliseconds(100))
    }
    #expect(
      try channel.readOutbound(as: ByteBuffer.self) == ByteBuffer(bytes: F.frame(FrameType.ping, flags: 1, payload)))
    _ = try channel.finish()
  }
}
