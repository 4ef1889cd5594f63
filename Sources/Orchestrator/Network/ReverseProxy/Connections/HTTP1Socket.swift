import NIOCore

/// The base class of HTTP/1 connections to clients and to backends. It buffers incomplete input, holds output until the
/// end of the event-loop tick, and handles back-pressure and closing.
class HTTP1Socket: Link, ChannelDuplexHandler, RemovableChannelHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  enum State: Comparable {
    case open
    /// The output is to be sent, and nothing after it.
    case finishing
    case sendingLast
    /// Our half is closed; see `ProxyLimits.lingerSeconds`.
    case lingering
    case closing
    case closed
  }

  private(set) final var context: ChannelHandlerContext?
  private(set) final var state = State.open
  final var output = ByteBuffer()
  /// Seconds spent in the current state, or in the subclass's current wait.
  final var seconds = 0
  /// What `consume` has left: a line without its end, or requests that wait for their turn.
  private var input: ByteBuffer?
  private var isWritable = true
  /// Whether `drained` is due.
  private var wasCongested = false
  private var isReadSuppressed = false

  // MARK: For subclasses

  /// Handles input, and returns how much of it was used.
  func consume(_ bytes: Bytes) -> Int { bytes.count }
  /// Whether the socket should be read. After a change to true, call `resumeReading`.
  var wantsInput: Bool { true }
  /// The connection is no longer congested.
  func drained() {}
  /// The connection is gone, or of no more use. Called once.
  func ended(_ error: (any Error)?) {}
  /// A second has passed, and the connection is open.
  func tickWhileOpen() {}

  final var isCongested: Bool { !isWritable || output.readableBytes > ProxyLimits.outputBytes }
  final var waitingInputBytes: Int { input?.readableBytes ?? 0 }

  final func resumeReading() {
    guard isReadSuppressed, state != .open || wantsInput else { return }
    isReadSuppressed = false
    context?.read()
  }

  /// Closes after the output has left.
  final func finish() {
    guard state == .open else { return }
    (state, seconds) = (.finishing, 0)
    needsFlush()
  }

  /// Closes, and drops the output.
  final func close() {
    guard state < .closing else { return }
    state = .closing
    needsFlush()
  }

  final func end(_ error: (any Error)?) {
    guard state != .closed else { return }
    state = .closed
    loop.remove(self)
    ended(error)
  }

  // MARK: Link

  override func flush() {
    switch state {
    case .open:
      if isCongested { wasCongested = true }
      if output.readableBytes > 0 {
        context?.writeAndFlush(Self.wrapOutboundOut(output), promise: nil)
        output.clear()
      }
      goOn()
    case .finishing:
      guard let context else { return end(nil) }
      state = .sendingLast
      context.writeAndFlush(Self.wrapOutboundOut(output)).assumeIsolated().whenComplete { _ in self.linger() }
      output = ByteBuffer()
      resumeReading()
    case .closing:
      let context = context
      end(nil)
      context?.close(promise: nil)
    case .sendingLast, .lingering, .closed: break
    }
  }

  override final func tick() {
    seconds += 1
    switch state {
    case .open:
      if output.readableBytes == 0, output.capacity > ProxyLimits.keptBufferBytes { output = ByteBuffer() }
      tickWhileOpen()
    case .sendingLast: if seconds > ProxyLimits.unreadSeconds { close() }
    case .lingering: if seconds > ProxyLimits.lingerSeconds { close() }
    case .finishing, .closing, .closed: break
    }
  }

  private func linger() {
    guard state == .sendingLast else { return }
    (state, seconds) = (.lingering, 0)
    context?.close(mode: .output, promise: nil)
  }

  private func goOn() {
    guard state == .open else { return }
    if let waiting = input { process(waiting) }
    if wasCongested, !isCongested {
      wasCongested = false
      drained()
    }
    resumeReading()
  }

  private func process(_ buffer: ByteBuffer) {
    input = nil
    let used = buffer.withUnsafeReadableBytes { consume($0) }
    guard used < buffer.readableBytes, state == .open else { return }
    input = buffer
    input?.moveReaderIndex(forwardBy: used)
  }

  // MARK: NIO

  final func handlerAdded(context: ChannelHandlerContext) { self.context = context }

  func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

  func channelActive(context: ChannelHandlerContext) {}

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {}

  final func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    guard state == .open else { return }
    let buffer = Self.unwrapInboundIn(data)
    guard var joined = input.take() else { return process(buffer) }
    joined.discardReadBytes()
    joined.writeImmutableBuffer(buffer)
    // A head that trickles in is parsed once a line, not once a byte.
    if joined.readableBytes >= ProxyLimits.headBytes || buffer.readableBytesView.contains(.lineFeed) {
      process(joined)
    } else {
      input = joined
    }
  }

  final func channelReadComplete(context: ChannelHandlerContext) {}

  final func read(context: ChannelHandlerContext) {
    if state != .open || wantsInput { context.read() } else { isReadSuppressed = true }
  }

  final func channelWritabilityChanged(context: ChannelHandlerContext) {
    isWritable = context.channel.isWritable
    if isWritable { needsFlush() } else { wasCongested = true }
  }

  final func errorCaught(context: ChannelHandlerContext, error: any Error) {
    end(error)
    context.close(promise: nil)
  }

  final func channelInactive(context: ChannelHandlerContext) { end(nil) }
}
