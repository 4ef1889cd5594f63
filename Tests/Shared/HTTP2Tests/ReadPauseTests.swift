import NIOCore
import NIOEmbedded
import Testing

@testable import HTTP2

/// A server reads more slowly from a client that cancels calls as it opens them, and from no other.
@Suite struct ReadPauseTests {
  typealias F = FrameBuilder

  /// Counts the reads that reach the socket.
  final class Reads: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer
    var count = 0
    func read(context: ChannelHandlerContext) { count += 1 }
  }

  let server: HeldBytesTests.Server
  let reads = Reads()
  let streams: [UInt32] = (0..<1_000).map { 1 + 2 * $0 }

  init() throws {
    server = try HeldBytesTests.Server()
    try server.channel.pipeline.syncOperations.addHandler(reads, position: .first)
  }

  private func open(_ stream: UInt32) -> [UInt8] {
    F.headers(
      stream, [(":method", "POST"), (":scheme", "http"), (":path", "/a.B/Unary"), ("content-type", "application/grpc")])
  }

  /// One read from the socket, and the channel's request for the next. No time passes.
  private func receive(_ bytes: [UInt8]) throws {
    try server.channel.writeInbound(ByteBuffer(bytes: bytes))
    server.channel.read()
  }

  @Test("A thousand rapid resets delay the next read by 20 ms, and the connection stays")
  func rapidResets() throws {
    try receive(streams.flatMap { open($0) + F.reset($0) })
    server.channel.embeddedEventLoop.advanceTime(by: .milliseconds(19))
    #expect(reads.count == 0)
    server.channel.embeddedEventLoop.advanceTime(by: .milliseconds(1))
    #expect(reads.count == 1)
    try receive(open(2_001))
    #expect(reads.count == 2 && !server.isClosed)
  }

  @Test("Calls that time out together delay nothing")
  func timeOuts() throws {
    try receive(streams.flatMap(open))
    try receive(streams.flatMap { F.reset($0) })
    #expect(reads.count == 2)
  }

  @Test("A few rapid resets in each read delay nothing")
  func fewRapidResets() throws {
    for first in stride(from: 0, to: 500, by: 50) {
      try receive(streams[first..<first + 50].flatMap { open($0) + F.reset($0) })
    }
    #expect(reads.count == 10)
  }
}
