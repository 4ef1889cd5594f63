import NIOCore
import NIOEmbedded
import Testing

@testable import HTTPServer

@Suite("A write slicer")
struct WriteSlicerTests {
  /// Stands for TLS, and notes what is flushed together.
  private final class Flushes: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer
    var flushed: [[UInt8]] = []
    var onFlush: (() -> Void)?
    private var pending: [UInt8] = []

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
      pending += unwrapOutboundIn(data).readableBytesView
      promise?.succeed()
    }

    func flush(context: ChannelHandlerContext) {
      if !pending.isEmpty { flushed.append(pending) }
      pending = []
      onFlush.take()?()
    }
  }

  @Test("flushes a large write in slices, and what is written meanwhile behind them")
  func slices() throws {
    let flushes = Flushes()
    let channel = EmbeddedChannel(handlers: [flushes, WriteSlicer()])
    let bytes = (0..<20_000).map { UInt8(truncatingIfNeeded: $0 % 251) }
    flushes.onFlush = { channel.writeAndFlush(ByteBuffer(bytes: [255]), promise: nil) }
    try channel.writeAndFlush(ByteBuffer(bytes: bytes)).wait()
    #expect(flushes.flushed.map(\.count) == [8_192, 8_192, 3_617])
    #expect(flushes.flushed.flatMap { $0 } == bytes + [255])
  }

  @Test("makes larger slices only while a connection carries much")
  func bulk() throws {
    let flushes = Flushes()
    let channel = EmbeddedChannel(handlers: [flushes, WriteSlicer()])
    try channel.writeAndFlush(ByteBuffer(repeating: 0, count: 2 << 20)).wait()
    #expect(Set(flushes.flushed.map(\.count)) == [WriteSlicer.Limits.bulkSliceBytes])
    flushes.flushed = []
    channel.embeddedEventLoop.advanceTime(by: .seconds(2))
    try channel.writeAndFlush(ByteBuffer(repeating: 0, count: 512 << 10)).wait()
    #expect(Set(flushes.flushed.map(\.count)) == [WriteSlicer.Limits.sliceBytes])
  }
}
