import NIOCore
import Synchronization

/// Bytes in both directions over a channel: an upgraded connection, a pipe, a socket.
///
/// The channel is read only when somebody waits in ``read()``, and ``write(_:)`` returns when the kernel
/// has taken the bytes, so two streams that are copied into each other hold each other back and nothing
/// piles up here. On a WebSocket each piece is one whole message, in both directions.
///
/// One task may read and one may write at a time.
public final class ByteStream: Sendable {
  /// How long a peer may take to read the end of a stream. A person may have paused the reader.
  private static let lingerLimit: TimeAmount = .hours(1)

  private let channel: any Channel
  private let pieces = PieceQueue()
  private let isLingering: Atomic<Bool> = Atomic(false)

  private init(_ channel: any Channel) { self.channel = channel }

  /// Takes a channel over: adds a handler at the end of its pipeline. On the channel's event loop.
  ///
  /// The channel should have `autoRead` off by the time it becomes active; if it isn't, what arrives
  /// before is kept.
  public static func attach(to channel: any Channel) throws -> ByteStream {
    let stream = ByteStream(channel)
    try channel.pipeline.syncOperations.addHandler(Handler(stream))
    channel.setOption(.autoRead, value: false).whenComplete { _ in }
    return stream
  }

  /// Makes the streams of channels that a bootstrap opens, before anything can arrive on them: what comes
  /// while a pipeline is empty is lost, an early end included.
  public final class Opening: Sendable {
    private let made = Mutex<ByteStream?>(nil)
    public init() {}

    /// For the bootstrap's `channelInitializer`.
    public func initialize(_ channel: any Channel) -> EventLoopFuture<Void> {
      channel.eventLoop.makeCompletedFuture {
        let stream = try ByteStream.attach(to: channel)
        made.withLock { $0 = stream }
      }
    }

    /// The stream, once the channel is open.
    public var stream: ByteStream {
      get throws {
        guard let stream = made.withLock({ $0 }) else {
          throw HTTPServerError(.connectionClosed, "the channel was not opened")
        }
        return stream
      }
    }
  }

  /// The next bytes; nil at the end.
  ///
  /// - Throws: what broke the channel; `CancellationError` if the task is cancelled, which closes the
  ///   channel.
  public func read() async throws -> [UInt8]? {
    try await pieces.next(wait: { channel.read() }, cancel: { close() })
  }

  /// Sends bytes, on a WebSocket as one message.
  ///
  /// - Throws: if the channel is closed.
  public func write(_ bytes: [UInt8]) async throws {
    try await channel.writeAndFlush(channel.allocator.buffer(bytes: bytes)).get()
  }

  /// Ends this side's direction. A connection that can't be half open ends as a whole.
  public func finishWriting() { channel.close(mode: .output, promise: nil) }

  /// Closes at once, unless ``closeAfterDelivery()`` came first. The peer may lose what it hasn't read yet.
  public func close() {
    if !isLingering.load(ordering: .relaxed) { channel.close(promise: nil) }
  }

  /// Ends this side's direction, drops all further input, and closes once the peer has closed.
  ///
  /// A closed socket answers any input, such as a ping, with a reset, and discards what it has not yet sent. On a slow
  /// link that is megabytes.
  public func closeAfterDelivery() {
    guard channel.isActive, !isLingering.exchange(true, ordering: .relaxed) else { return }
    pieces.finish(.success(()))
    _ = pieces.removeAll()
    let limit: Scheduled<Void> = channel.eventLoop.scheduleTask(in: Self.lingerLimit) { [channel] in
      channel.close(promise: nil)
    }
    channel.closeFuture.whenComplete { _ in limit.cancel() }
    channel.close(mode: .output).whenFailure { [channel] _ in channel.close(promise: nil) }
    channel.setOption(.autoRead, value: true).whenComplete { _ in }
  }

  private final class Handler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let stream: ByteStream
    init(_ stream: ByteStream) { self.stream = stream }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      if stream.isLingering.load(ordering: .relaxed) { return }
      stream.pieces.add(Array(unwrapInboundIn(data).readableBytesView))
    }

    func channelReadComplete(context: ChannelHandlerContext) {
      // A read can come to nothing here: half a TLS record, half a message.
      if stream.pieces.isAwaited { context.read() }
      context.fireChannelReadComplete()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
      if case .inputClosed? = event as? ChannelEvent { stream.pieces.finish(.success(())) }
      context.fireUserInboundEventTriggered(event)
    }

    func channelInactive(context: ChannelHandlerContext) {
      stream.pieces.finish(.success(()))
      context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
      stream.pieces.finish(.failure(error))
      context.close(promise: nil)
    }
  }
}

extension ByteStream {
  /// Copies both directions until one side ends, and delivers what that side has sent.
  public static func join(_ client: ByteStream, _ server: ByteStream) async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask {
        // A server that takes no more input may still have output for the client.
        while let piece = try? await client.read() { try? await server.write(piece) }
        client.close()
        server.closeAfterDelivery()
      }
      while let piece = try? await server.read(), (try? await client.write(piece)) != nil {}
      server.close()
      client.closeAfterDelivery()
    }
  }
}
