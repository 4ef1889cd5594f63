import EventLoops
import NIOCore
import NIOHTTP1
import NIOSSL
import Primitives
import Synchronization
import TLSTrust

/// A request to be sent: everything but where it goes.
public struct OutgoingRequest: Sendable {
  public var method: String
  /// Path and query, as they stand in the request line.
  public var target: String
  public var headers: [(name: String, value: String)]
  public var body: [UInt8]
  /// The body where it is made while it is sent; `body` is empty then. Its length is that of a `content-length` among
  /// the headers; without one it goes out in chunks.
  public var stream: StreamedBody?

  public init(
    method: String, target: String, headers: [(name: String, value: String)] = [],
    body: [UInt8] = []
  ) {
    self.method = method
    self.target = target
    self.headers = headers
    self.body = body
  }
}

/// A response whose head has arrived.
public struct IncomingResponse: Sendable {
  public let status: Int
  public let headers: [(name: String, value: String)]
  /// The body as it arrives. Dropping it before its end closes the connection.
  public let body: ResponseBody

  public func header(_ name: String) -> String? {
    headers.first { $0.name.lowercased() == name.lowercased() }?.value
  }
}

extension IncomingResponse {
  fileprivate init(_ head: HTTPResponseHead, _ body: ResponseBody) {
    self.init(status: Int(head.status.code), headers: head.headers.map { ($0.name, $0.value) }, body: body)
  }
}

/// The bytes of a response's body, in the pieces in which they came. Can be iterated once.
///
/// A reader that is slow stops the connection from being read, so a body never piles up in memory.
public struct ResponseBody: AsyncSequence, Sendable {
  public typealias Element = [UInt8]

  typealias Producer = NIOThrowingAsyncSequenceProducer<
    ByteBuffer, any Error, NIOAsyncSequenceProducerBackPressureStrategies.HighLowWatermark,
    HTTPExchangeHandler.Demand
  >
  enum Source {
    /// All of it came with the head, as most answers do.
    case whole([UInt8])
    case stream(Producer)
    case pieces(StreamedBody)
  }
  let source: Source

  public struct AsyncIterator: AsyncIteratorProtocol {
    var whole: [UInt8]?
    var stream: Producer.AsyncIterator?
    var pieces: StreamedBody?

    public mutating func next() async throws -> [UInt8]? {
      if let bytes = whole.take() { return bytes }
      if let pieces { return try await pieces.next() }
      return try await stream?.next().map { Array(buffer: $0) }
    }
  }

  public func makeAsyncIterator() -> AsyncIterator {
    switch source {
    case .whole(let bytes): AsyncIterator(whole: bytes.isEmpty ? nil : bytes)
    case .stream(let producer): AsyncIterator(stream: producer.makeAsyncIterator())
    case .pieces(let pieces): AsyncIterator(pieces: pieces)
    }
  }

  /// The whole body.
  ///
  /// - Throws: `HTTPClientError` if it is longer than `limit` bytes.
  public func collect(limit: Int) async throws -> [UInt8] {
    if case .whole(let bytes) = source, bytes.count <= limit { return bytes }
    var bytes: [UInt8] = []
    for try await piece in self {
      guard bytes.count + piece.count <= limit else {
        throw HTTPClientError(.tooLarge, "the response is longer than \(limit) bytes")
      }
      bytes += piece
    }
    return bytes
  }
}

/// Why a request got no response.
public struct HTTPClientError: CausedError, Sendable, CustomStringConvertible {
  public enum Code: Sendable, Hashable {
    /// No connection could be made: surely nothing was processed.
    case cannotConnect
    /// A connection that was kept had ended before the request was written: nothing was processed.
    case notSent
    /// The connection broke: the request may or may not have been processed.
    case connectionLost
    case timedOut
    case tooLarge
    /// The method, the target or a header has a character that HTTP forbids. Nothing was sent.
    case invalid
  }
  public var code: Code
  public var message: String
  /// The error of the socket, of TLS or of the proxy that led to this one.
  public var cause: (any Error)?
  public init(_ code: Code, _ message: String, cause: (any Error)? = nil) {
    self.code = code
    self.message = message
    self.cause = cause
  }
  public var description: String { message }
}

/// One connection's handler: writes a request, hands its response on, then the next.
///
/// Lives on its channel's event loop.
final class HTTPExchangeHandler: ChannelInboundHandler {
  typealias InboundIn = HTTPClientResponsePart
  typealias OutboundOut = HTTPClientRequestPart

  /// Turns the reader's demand into reads of the socket.
  ///
  /// It belongs to one exchange: a reader may let go of its body when the connection already serves the
  /// next one, which must not notice.
  final class Demand: NIOAsyncSequenceProducerDelegate {
    private let channel: any Channel
    private let exchange: UInt64
    /// Whether the whole body has come. What its reader does then is no reason to wake the event loop.
    private let isComplete = Atomic(false)

    init(channel: any Channel, exchange: UInt64) {
      self.channel = channel
      self.exchange = exchange
    }

    func complete() { isComplete.store(true, ordering: .releasing) }

    func produceMore() { withHandler { [exchange] in $0.bodyWanted(exchange) } }
    func didTerminate() { withHandler { [exchange] in $0.bodyAbandoned(exchange) } }

    private func withHandler(_ body: @escaping @Sendable (HTTPExchangeHandler) -> Void) {
      if isComplete.load(ordering: .acquiring) { return }
      let channel = channel
      channel.eventLoop.execute {
        if let handler = try? channel.pipeline.syncOperations.handler(
          type: HTTPExchangeHandler.self)
        {
          body(handler)
        }
      }
    }
  }

  private enum State {
    case idle
    case waitingForHead(CheckedContinuation<IncomingResponse, any Error>)
    /// The head came in the read that is under way. If the end does too, the body needs no stream.
    case afterHead(CheckedContinuation<IncomingResponse, any Error>, HTTPResponseHead)
    case inBody(ResponseBody.Producer.Source, Demand, keepAlive: Bool)
    case closed
  }

  private var state = State.idle
  /// The exchange that `state` speaks of, or the last one; exchanges of a connection count up.
  private var exchange: UInt64 = 0
  /// The last exchange that was cancelled, perhaps before it started.
  private var cancelled: UInt64 = 0
  private let channel: any Channel
  /// Runs while the head is awaited, and then while more of the body is.
  private let headTimer: DeadlineTimer
  /// How long a body may bring nothing, and who learns that it did; nil for no limit.
  var silence: (timeout: TimeAmount, exceeded: () -> Void)?
  /// What has come of the body in the state `afterHead`.
  private var earlyBody: [UInt8] = []
  /// Called when an exchange ended and the connection can take the next.
  private var becameIdle: () -> Void
  /// Whether the body's reader has room for more. While it hasn't, the socket isn't read.
  private var wantsMore = true
  /// Whether the request's body is still on its way.
  private var isSending = false
  /// Whether the request's head is passing NIO's validator, which reports a bad head as an error of the connection.
  private var isWritingHead: Bool = false
  /// What broke the connection, for an exchange that starts afterwards.
  private var failure: (any Error)?

  init(channel: any Channel, becameIdle: @escaping () -> Void) {
    self.channel = channel
    self.becameIdle = becameIdle
    headTimer = DeadlineTimer(on: channel.eventLoop)
  }

  /// - Parameters:
  ///   - number: this exchange's, greater than those before it.
  ///   - stream: what follows the head in place of `body`.
  ///   - timeout: how long the response's head may take.
  func start(
    _ number: UInt64, _ head: HTTPRequestHead, body: [UInt8], stream: StreamedBody?, timeout: TimeAmount,
    _ continuation: CheckedContinuation<IncomingResponse, any Error>
  ) {
    guard case .idle = state, channel.isActive, cancelled != number else {
      channel.close(promise: nil)
      // What ends an exchange before it starts is its caller's cancellation.
      if cancelled == number { return continuation.resume(throwing: CancellationError()) }
      let reason = failure.map { "\($0)" } ?? "the connection was closed before the request"
      return continuation.resume(throwing: HTTPClientError(.notSent, reason, cause: failure))
    }
    exchange = number
    state = .waitingForHead(continuation)
    headTimer.set(in: timeout) {
      self.cancel(number, HTTPClientError(.timedOut, "no response within \(timeout.nanoseconds / 1_000_000_000) s"))
    }
    isSending = stream != nil
    isWritingHead = true
    channel.write(HTTPClientRequestPart.head(head), promise: nil)
    isWritingHead = false
    if case .closed = state { return }
    if let stream {
      channel.flush()
      let handler = NIOLoopBound(self, eventLoop: channel.eventLoop)
      stream.send(to: channel) { handler.value.isSending = false }
      return channel.read()
    }
    if !body.isEmpty {
      channel.write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: body))), promise: nil)
    }
    channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    channel.read()
  }

  /// Ends an exchange whose response nobody waits for any longer. Without effect on later ones.
  func cancel(_ number: UInt64, _ error: any Error) {
    cancelled = max(cancelled, number)
    guard number >= exchange else { return }
    guard case .waitingForHead(let continuation) = state else { return }
    headTimer.stop()
    state = .closed
    continuation.resume(throwing: error)
    channel.close(promise: nil)
  }

  private func bodyWanted(_ number: UInt64) {
    guard case .inBody = state, exchange == number else { return }
    wantsMore = true
    limitSilence()
    channel.read()
  }

  /// Restarts the body's timeout. The time that a slow reader takes isn't the server's silence.
  private func limitSilence() {
    guard let silence, case .inBody = state else { return }
    guard wantsMore else { return headTimer.clear() }
    headTimer.set(in: silence.timeout) {
      guard case .inBody = self.state else { return }
      silence.exceeded()
      self.fail(HTTPClientError(.timedOut, "the response stalled for \(silence.timeout.nanoseconds / 1_000_000_000) s"))
      self.channel.close(promise: nil)
    }
  }

  private func bodyAbandoned(_ number: UInt64) {
    guard case .inBody = state, exchange == number else { return }
    state = .closed
    channel.close(promise: nil)
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    switch (unwrapInboundIn(data), state) {
    case (.head(let head), .waitingForHead(let continuation)):
      headTimer.clear()
      state = .afterHead(continuation, head)
    case (.body(let bytes), .afterHead):
      bytes.withUnsafeReadableBytes { earlyBody.append(contentsOf: $0) }
    case (.end, .afterHead(let continuation, let head)):
      let body = ResponseBody(source: .whole(earlyBody))
      earlyBody = []
      endExchange(context, mayKeepAlive: head.isKeepAlive)
      continuation.resume(returning: IncomingResponse(head, body))
    case (.body(let bytes), .inBody(let source, _, _)):
      // When the reader has caught up again, `bodyWanted` says so.
      if case .stopProducing = source.yield(bytes) { wantsMore = false }
    case (.end, .inBody(let source, let demand, let mayKeepAlive)):
      demand.complete()
      endExchange(context, mayKeepAlive: mayKeepAlive)
      source.finish()
    default:
      // A response nobody asked for.
      context.close(promise: nil)
    }
  }

  /// Comes before the reader hears of the end: it may send the next request at once, and shall find this connection.
  private func endExchange(_ context: ChannelHandlerContext, mayKeepAlive: Bool) {
    let keepAlive = mayKeepAlive && !isSending
    state = keepAlive ? .idle : .closed
    if keepAlive { becameIdle() } else { context.close(promise: nil) }
  }

  /// Hands out a response whose end hasn't come with its head.
  private func beginStream() {
    guard case .afterHead(let continuation, let head) = state else { return }
    let demand = Demand(channel: channel, exchange: exchange)
    let producer = ResponseBody.Producer.makeSequence(
      elementType: ByteBuffer.self, failureType: (any Error).self,
      backPressureStrategy: .init(lowWatermark: 4, highWatermark: 16), finishOnDeinit: true, delegate: demand)
    state = .inBody(producer.source, demand, keepAlive: head.isKeepAlive)
    wantsMore = true
    if !earlyBody.isEmpty { _ = producer.source.yield(ByteBuffer(bytes: earlyBody)) }
    earlyBody = []
    continuation.resume(returning: IncomingResponse(head, ResponseBody(source: .stream(producer.sequence))))
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    beginStream()
    limitSilence()
    switch state {
    case .inBody where !wantsMore, .closed: break
    // An idle connection is read, too, so that its end is noticed.
    default: context.read()
    }
    context.fireChannelReadComplete()
  }

  func channelInactive(context: ChannelHandlerContext) {
    fail(HTTPClientError(.connectionLost, "the server closed the connection"))
  }

  /// The connection has ended. What it told of its idleness holds it in turn, and both would stay for ever.
  func handlerRemoved(context: ChannelHandlerContext) {
    becameIdle = {}
    headTimer.stop()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    if isWritingHead, error is HTTPParserError {
      fail(HTTPClientError(.invalid, "the request's method, target or headers contain a forbidden character"))
      return context.close(promise: nil)
    }
    if failure == nil { failure = error }
    // The server, or a proxy, closed the socket without TLS's closing alert.
    let isCut = error as? NIOSSLError == .uncleanShutdown
    let reason: String = isCut ? "the server cut the connection" : ConnectionFailureText.describe(error)
    fail(HTTPClientError(.connectionLost, reason, cause: error))
    context.close(promise: nil)
  }

  private func fail(_ error: HTTPClientError) {
    headTimer.stop()
    beginStream()
    if case .waitingForHead(let continuation) = state { continuation.resume(throwing: error) }
    if case .inBody(let source, _, _) = state { source.finish(error) }
    state = .closed
  }
}
