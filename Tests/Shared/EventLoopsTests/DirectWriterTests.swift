import EventLoops
import Glibc
import NIOCore
import NIOPosix
import Testing

@Suite("A direct writer") struct DirectWriterTests {
  /// A channel with a writer, and the blocking socket at its other end.
  private final class Pair: Sendable {
    let channel: any Channel
    private let other: CInt

    init() throws {
      var ends: [CInt] = [-1, -1]
      try #require(socketpair(AF_UNIX, CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0)
      other = ends[1]
      var timeout = timeval(tv_sec: 60, tv_usec: 0)
      setsockopt(other, SOL_SOCKET, SO_RCVTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
      channel = try ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .channelInitializer { channel in
          channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(DirectWriter()) }
        }
        .withConnectedSocket(ends[0]).wait()
    }

    deinit {
      channel.close(promise: nil)
      close(other)
    }

    var isIdle: Bool {
      get throws {
        try channel.eventLoop.submit { [channel] in
          try channel.pipeline.syncOperations.handler(type: DirectWriter.self).isIdle
        }.wait()
      }
    }

    func receive(_ count: Int) -> [UInt8] {
      [UInt8](unsafeUninitializedCapacity: count) { $1 = max(recv(other, $0.baseAddress, count, CInt(MSG_WAITALL)), 0) }
    }

    func stopReading() { shutdown(other, CInt(SHUT_RD)) }
  }

  @Test func `a write doesn't overtake the rest of one that filled the socket`() throws {
    let pair = try Pair()
    // Without a flush, NIO keeps what the socket didn't take, even when there is room again.
    let large = (0..<(1 << 20)).map { UInt8(truncatingIfNeeded: $0 / 1_000) }
    pair.channel.write(ByteBuffer(bytes: large), promise: nil)
    #expect(try !pair.isIdle)
    let start = pair.receive(100_000)
    let last = pair.channel.writeAndFlush(ByteBuffer(bytes: [1, 2, 3]))
    let isInOrder = start + pair.receive(large.count + 3 - start.count) == large + [1, 2, 3]
    #expect(isInOrder)
    try last.wait()
    #expect(try pair.isIdle)
  }

  @Test func `writes that are chained by their promises don't recurse`() throws {
    final class Chain {
      var (left, depth, deepest) = (100, 0, 0)

      func write(to channel: any Channel) {
        guard left > 0 else { return }
        (left, depth, deepest) = (left - 1, depth + 1, max(deepest, depth + 1))
        let written = channel.eventLoop.makePromise(of: Void.self)
        written.futureResult.assumeIsolated().whenSuccess { self.write(to: channel) }
        channel.writeAndFlush(ByteBuffer(bytes: [UInt8(left)]), promise: written)
        depth -= 1
      }
    }
    let pair = try Pair()
    let deepest = try pair.channel.eventLoop.submit {
      let chain = Chain()
      chain.write(to: pair.channel)
      return chain.deepest
    }.wait()
    #expect(pair.receive(100) == (0..<100).reversed())
    #expect(deepest <= 3)
  }

  @Test func `a write fails when the other side no longer reads`() throws {
    let pair = try Pair()
    pair.stopReading()
    #expect(throws: (any Error).self) { try pair.channel.writeAndFlush(ByteBuffer(bytes: [1])).wait() }
  }
}
