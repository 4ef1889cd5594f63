import NIOCore

/// Tells HTTP/2 clients with prior knowledge from HTTP/1.1 clients by their first bytes, on one port.
///
/// An HTTP/2 client starts with a fixed preface of 24 bytes that is no valid HTTP/1.1 request. The
/// detector holds what arrives until the bytes either are that preface or differ from it, has the
/// pipeline set up accordingly, hands the bytes on and leaves.
public final class PrefaceDetector: ChannelInboundHandler, RemovableChannelHandler {
  public typealias InboundIn = ByteBuffer
  public typealias InboundOut = ByteBuffer

  public enum Detected: Sendable { case http1, http2 }

  private enum State { case detecting, waiting, decided }

  private let delay: (Detected) -> EventLoopFuture<Void>?
  private let install: (any Channel, Detected) throws -> Void
  private var held = ByteBuffer()
  private var state = State.detecting

  /// - Parameters:
  ///   - delay: what to wait for before the client is served; nil for nothing. If it fails, the connection is closed.
  ///   - install: adds the handlers for what was detected (through `channel.pipeline.syncOperations`), on the
  ///     channel's event loop.
  public init(
    delay: @escaping (Detected) -> EventLoopFuture<Void>? = { _ in nil },
    install: @escaping (any Channel, Detected) throws -> Void
  ) {
    self.delay = delay
    self.install = install
  }

  public func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    var buffer = unwrapInboundIn(data)
    if state == .decided {
      context.fireChannelRead(wrapInboundOut(buffer))
      return
    }
    held.writeBuffer(&buffer)
    guard state == .detecting, let detected = Self.detect(held.readableBytesView) else { return }
    guard let delay = delay(detected) else { return goOn(context, detected) }
    state = .waiting
    // What the client sends meanwhile stays in its socket.
    _ = try? context.channel.syncOptions?.setOption(.autoRead, value: false)
    let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
    delay.hop(to: context.eventLoop).whenComplete { result in
      let (detector, context) = bound.value
      guard detector.state == .waiting, context.channel.isActive else { return }
      guard case .success = result else { return context.close(promise: nil) }
      detector.goOn(context, detected)
      _ = try? context.channel.syncOptions?.setOption(.autoRead, value: true)
    }
  }

  public func handlerRemoved(context: ChannelHandlerContext) { state = .decided }

  private func goOn(_ context: ChannelHandlerContext, _ detected: Detected) {
    // After a wait, the channel has already signaled the end of the read that brought the held bytes.
    let isReadOver: Bool = state == .waiting
    state = .decided
    do {
      try install(context.channel, detected)
    } catch {
      context.fireErrorCaught(error)
      context.close(promise: nil)
      return
    }
    context.fireChannelRead(wrapInboundOut(held))
    // The new handlers send their responses at the end of a read, and the client may send nothing more before them.
    if isReadOver { context.fireChannelReadComplete() }
    held = ByteBuffer()
    context.pipeline.syncOperations.removeHandler(self, promise: nil)
  }

  /// What the first bytes say; nil while they may still become either.
  static func detect(_ bytes: some Collection<UInt8>) -> Detected? {
    let preface = HTTP2Connection.preface
    var offset = 0
    for byte in bytes {
      if offset == preface.utf8CodeUnitCount { break }
      if byte != preface.utf8Start[offset] { return .http1 }
      offset += 1
    }
    return offset == preface.utf8CodeUnitCount ? .http2 : nil
  }
}
