import NIOCore
import Primitives

/// What the user of a connection is told. All calls come on the channel's event loop. Bytes and
/// header blocks are borrowed: good until the call returns.
///
/// Any method of `handler.connection` may be called meanwhile. What is sent during a read burst goes
/// out at its end in one write; at other times call `handler.flush()` once after sending.
public protocol HTTP2Delegate: AnyObject {
  /// The connection is up: a client may open streams (before the server's settings, as HTTP/2 allows).
  func http2Connected(_ handler: HTTP2Handler)
  /// A request's head on a server, a response's on a client.
  func http2(
    _ handler: HTTP2Handler, headers: HeaderBlock, on stream: StreamID, endStream: Bool)
  /// A piece of the body; may be empty where it only ends the stream.
  func http2(
    _ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on stream: StreamID, endStream: Bool)
  /// Trailers, which end the peer's half of the stream.
  func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on stream: StreamID)
  /// The stream is gone: the peer reset it, or broke a rule on it.
  func http2(_ handler: HTTP2Handler, reset stream: StreamID, code: HTTP2ErrorCode)
  /// Nothing waits on the stream any more, so more may be sent.
  func http2(_ handler: HTTP2Handler, writable stream: StreamID)
  /// The peer's settings arrived or changed.
  func http2SettingsChanged(_ handler: HTTP2Handler)
  /// The peer takes no new streams.
  func http2(_ handler: HTTP2Handler, goingAway lastStream: StreamID, code: HTTP2ErrorCode)
  /// All events of one read have been delivered; the output is about to be sent.
  func http2ReadComplete(_ handler: HTTP2Handler)
  /// The connection is gone, and all its streams with it. Called once.
  func http2Closed(_ handler: HTTP2Handler, error: (any Error)?)
}

extension HTTP2Delegate {
  public func http2Connected(_ handler: HTTP2Handler) {}
  public func http2(_ handler: HTTP2Handler, writable stream: StreamID) {}
  public func http2SettingsChanged(_ handler: HTTP2Handler) {}
  public func http2(
    _ handler: HTTP2Handler, goingAway lastStream: StreamID, code: HTTP2ErrorCode
  ) {}
  public func http2ReadComplete(_ handler: HTTP2Handler) {}
}

/// Joins an `HTTP2Connection` to a NIO channel: the one handler of that channel (behind TLS, if any).
///
/// One read from the socket is one burst: its frames are handed out one by one, and what was answered
/// meanwhile leaves in one write. A socket that takes no more writes stops being read, so a peer that
/// doesn't read its answers can't make us prepare more of them.
public final class HTTP2Handler: ChannelInboundHandler, ChannelOutboundHandler {
  public typealias InboundIn = ByteBuffer
  public typealias OutboundIn = Never
  public typealias OutboundOut = ByteBuffer

  public let connection: HTTP2Connection
  /// Held until the channel is closed.
  public private(set) var delegate: (any HTTP2Delegate)?
  private var context: ChannelHandlerContext?
  /// A frame whose end has not arrived.
  private var partial = ByteBuffer()
  private var isInBurst = false
  /// A copy of the channel's flag, which every request needs several times and which is slow to read.
  private var isWritable: Bool = true
  private var readWasSuppressed = false
  /// See `HTTP2Limits.rapidResetsPerRead`.
  private var isReadPaused = false
  private var isClosing = false
  private var keepAliveTask: RepeatedTask?
  /// When draining must be over; nil before it begins.
  private var drainEnd: NIODeadline?
  /// Closes the connection where the client doesn't.
  private var closeTask: Scheduled<Void>?
  private var failure: (any Error)?
  /// Where this connection accounts for what it holds, with all others of its server; nil to account nowhere.
  public var held: HeldBytes?
  /// What it has accounted for.
  public private(set) var accounted = 0
  /// Set by a handler nearer to the socket while it takes no more writes. It calls `flush` when it has cleared this.
  public var isWritePaused: Bool = false
  /// How many answers to `HTTP2Connection.ping` have come.
  public private(set) var pongs = 0
  private var isPongScheduled: Bool = false

  public init(connection: HTTP2Connection, delegate: any HTTP2Delegate) {
    self.connection = connection
    self.delegate = delegate
  }

  /// The channel's event loop; nil before the channel is up and after it is closed.
  public var eventLoop: (any EventLoop)? { context?.eventLoop }
  public var channel: (any Channel)? { context?.channel }
  /// Whether the channel is up.
  public var isConnected: Bool { context != nil }

  /// Whether the socket is behind: nothing more leaves until it has caught up.
  public var isCongested: Bool { context == nil || !isWritable }

  // MARK: Life

  public func handlerAdded(context: ChannelHandlerContext) {
    self.context = context
    isWritable = context.channel.isWritable
    if context.channel.isActive { begin(context) }
  }

  public func channelActive(context: ChannelHandlerContext) {
    begin(context)
    context.fireChannelActive()
  }

  private func begin(_ context: ChannelHandlerContext) {
    guard keepAliveTask == nil, !isClosing else { return }
    connection.noteReceived(at: Self.now())
    connection.start()
    let period = TimeAmount.nanoseconds(
      Int64(clamping: max(connection.limits.keepAliveTimeout.wholeNanoseconds / 2, 1_000_000)))
    let bound = NIOLoopBound(self, eventLoop: context.eventLoop)
    keepAliveTask = context.eventLoop.scheduleRepeatedTask(initialDelay: period, delay: period) {
      _ in
      bound.value.keepAlive()
    }
    delegate?.http2Connected(self)
    flush()
  }

  public func channelInactive(context: ChannelHandlerContext) {
    ended()
    context.fireChannelInactive()
  }

  public func handlerRemoved(context: ChannelHandlerContext) { ended() }

  private func ended() {
    isClosing = true
    keepAliveTask?.cancel()
    keepAliveTask = nil
    closeTask?.cancel()
    context = nil
    if let held { _ = held.change(by: -accounted) }
    accounted = 0
    guard let delegate else { return }
    self.delegate = nil
    delegate.http2Closed(self, error: failure)
  }

  public func errorCaught(context: ChannelHandlerContext, error: any Error) {
    if failure == nil { failure = error }
    close()
  }

  /// Closes the connection at once; streams that are open end with it.
  public func close() {
    guard !isClosing, let context else { return }
    isClosing = true
    context.close(promise: nil)
  }

  /// How long a client that is told of the end may take to answer, and then to close its side.
  private static let farewell = TimeAmount.seconds(1)

  /// Closes the connection behind what was sent last.
  ///
  /// A server waits for the client to close first: a socket that is closed while something arrives is reset, and a
  /// client that sees the reset may never read how its last streams ended. Source: RFC 9112, section 9.6.
  private func part() {
    guard !isClosing, let context else { return }
    guard connection.role == .server else { return close() }
    isClosing = true
    keepAliveTask?.cancel()
    let bound = NIOLoopBound(self, eventLoop: context.eventLoop)
    let now = context.eventLoop.now
    // A client that is slow to read gets the rest of its answers, one that doesn't read holds up nobody.
    close(at: max(drainEnd ?? now + drainTimeout, now + Self.farewell))
    context.writeAndFlush(wrapOutboundOut(ByteBuffer())).whenComplete { _ in
      guard let context = bound.value.context else { return }
      context.close(mode: .output, promise: nil)
      bound.value.close(at: context.eventLoop.now + Self.farewell)
    }
  }

  private func close(at deadline: NIODeadline) {
    // Closing one half may have ended the other.
    guard let context else { return }
    closeTask?.cancel()
    let bound = NIOLoopBound(self, eventLoop: context.eventLoop)
    closeTask = context.eventLoop.scheduleTask(deadline: deadline) {
      if let context = bound.value.context { context.close(promise: nil) }
    }
  }

  private var drainTimeout: TimeAmount {
    .nanoseconds(Int64(clamping: connection.limits.drainTimeout.wholeNanoseconds))
  }

  /// Ends the connection over a mistake that its user found: GOAWAY tells the peer.
  func fail(_ error: HTTP2Error) {
    if failure == nil { failure = error }
    connection.fail(error)
    flush()
  }

  /// Lets open streams end, takes no new ones, and closes then or after `limits.drainTimeout`.
  public func drain() {
    guard !isClosing, drainEnd == nil, let context else { return }
    let end = context.eventLoop.now + drainTimeout
    drainEnd = end
    connection.drain()
    flush()
    let bound = NIOLoopBound(self, eventLoop: context.eventLoop)
    // A client that doesn't tell what it has under way isn't waited for.
    context.eventLoop.scheduleTask(in: Self.farewell) {
      bound.value.connection.finishDraining()
      bound.value.flush()
    }
    context.eventLoop.scheduleTask(deadline: end) { bound.value.part() }
  }

  private func keepAlive() {
    connection.now = Self.now()
    if connection.keepAlive() {
      flush()
    } else {
      failure = HTTP2Error(.noError, "the peer did not answer a keep-alive probe")
      close()
    }
  }

  static func now() -> Instant { Instant(nanoseconds: NIODeadline.now().uptimeNanoseconds) }

  // MARK: In

  public func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    var buffer = unwrapInboundIn(data)
    if isClosing { return }
    connection.noteReceived(at: Self.now())
    isInBurst = true
    if partial.readableBytes > 0 {
      partial.writeBuffer(&buffer)
      let used = process(partial)
      partial.moveReaderIndex(forwardBy: used)
      partial.discardReadBytes()
      if partial.readableBytes == 0 { partial = ByteBuffer() }
    } else {
      let used = process(buffer)
      if used < buffer.readableBytes {
        buffer.moveReaderIndex(forwardBy: used)
        partial = context.channel.allocator.buffer(capacity: max(buffer.readableBytes, 1_024))
        partial.writeBuffer(&buffer)
      }
    }
  }

  private func process(_ buffer: ByteBuffer) -> Int {
    // Looked up once for all events of a read. Without a delegate the connection is over.
    guard let delegate else { return buffer.readableBytes }
    let connection = connection
    return buffer.withUnsafeReadableBytes { bytes in
      var input = HTTP2Connection.Input(bytes)
      while let event = connection.nextEvent(&input) {
        deliver(event, of: connection, to: delegate)
        if isClosing { return bytes.count }
      }
      return input.offset
    }
  }

  @inline(__always)
  private func deliver(_ event: HTTP2Connection.Event, of connection: HTTP2Connection, to delegate: any HTTP2Delegate) {
    switch event {
    case .headers(let stream, let endStream):
      delegate.http2(self, headers: connection.headers, on: stream, endStream: endStream)
    case .data(let stream, let bytes, let endStream):
      delegate.http2(self, data: bytes, on: stream, endStream: endStream)
    case .trailers(let stream):
      delegate.http2(self, trailers: connection.headers, on: stream)
    case .reset(let stream, let code):
      delegate.http2(self, reset: stream, code: code)
    case .writable(let stream):
      delegate.http2(self, writable: stream)
    case .settings:
      delegate.http2SettingsChanged(self)
    case .goAway(let lastStream, let code):
      delegate.http2(self, goingAway: lastStream, code: code)
    case .pong:
      pongs += 1
    case .failed(let error):
      failure = error
    }
  }

  public func channelReadComplete(context: ChannelHandlerContext) {
    if isInBurst {
      delegate?.http2ReadComplete(self)
      connection.releaseLargeHeaders()
      isInBurst = false
      if let pause = connection.finishRead() { pauseReads(for: pause, context) }
    }
    flush()
    if !isPongScheduled, connection.pong.held != nil { schedulePong(context) }
    context.fireChannelReadComplete()
  }

  /// Sends the acknowledgement that waits, unless a response takes it along first.
  private func schedulePong(_ context: ChannelHandlerContext) {
    guard let delay = connection.limits.pongDelay?.wholeNanoseconds else { return }
    isPongScheduled = true
    // The deadline is a multiple of the delay, so that the timers of all connections share one wake-up.
    let due: Instant = connection.pong.due
    let deadline: NIODeadline = .uptimeNanoseconds((due.nanoseconds / delay + 1) * delay)
    context.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) { [self] in
      guard let context = self.context else { return }
      isPongScheduled = false
      if connection.pong.held == nil { return }
      guard connection.pong.due == due else { return schedulePong(context) }
      connection.releasePong()
      flush()
    }
  }

  /// Reads are asked for by the channel after each read. A server's wait while its client reads nothing; a client always
  /// reads: two that wait for each other would do so for ever.
  public func read(context: ChannelHandlerContext) {
    if isWritable && !isReadPaused || connection.role == .client {
      context.read()
    } else {
      readWasSuppressed = true
    }
  }

  public func channelWritabilityChanged(context: ChannelHandlerContext) {
    isWritable = context.channel.isWritable
    if isWritable {
      flush()
      resumeReads()
    }
    context.fireChannelWritabilityChanged()
  }

  private func pauseReads(for pause: Duration, _ context: ChannelHandlerContext) {
    if isReadPaused { return }
    isReadPaused = true
    let bound = NIOLoopBound(self, eventLoop: context.eventLoop)
    context.eventLoop.scheduleTask(in: TimeAmount(pause)) {
      bound.value.isReadPaused = false
      bound.value.resumeReads()
    }
  }

  private func resumeReads() {
    guard readWasSuppressed, !isReadPaused, let context, isWritable else { return }
    readWasSuppressed = false
    context.read()
  }

  // MARK: Out

  /// Sends what has been written to the connection. Does nothing within a read burst, at whose end
  /// everything is sent at once.
  public func flush() {
    guard !isInBurst, let context else { return }
    // A write may complete at once and let waiting streams go on, whose users may write more.
    while isWritable, !isWritePaused {
      connection.pump()
      if connection.output.isEmpty {
        guard let event = connection.takePendingEvent() else { break }
        if let delegate { deliver(event, of: connection, to: delegate) }
        continue
      }
      if connection.pong.held != nil, connection.pong.joinsWrite(of: connection.output.count, at: connection.now) {
        connection.releasePong()
      }
      context.writeAndFlush(wrapOutboundOut(connection.output.takeBuffer()), promise: nil)
    }
    account(context)
    if connection.isFailed { close() } else if connection.isDrained { part() }
  }

  /// Tells `held` of what was sent, ahead of the next `flush`.
  public func account() {
    if let context { account(context) }
  }

  /// Tells `held` what this connection holds, and ends it if that is too much.
  private func account(_ context: ChannelHandlerContext) {
    guard let held, self.context != nil else { return }
    var own =
      connection.queueMemory &+ connection.output.count &+ connection.unfinishedBytes
      &+ partial.readableBytes
    if !isWritable {
      // What the socket doesn't take.
      own &+= (try? context.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
    }
    if own == accounted { return }
    let isTooMuch = held.change(by: own &- accounted)
    accounted = own
    guard isTooMuch, own > held.share, !connection.isFailed else { return }
    let error = HTTP2Error(
      .enhanceYourCalm, "\(own) bytes are buffered for the peer, and the server is over its buffer limit")
    if failure == nil { failure = error }
    connection.fail(error)
  }
}
