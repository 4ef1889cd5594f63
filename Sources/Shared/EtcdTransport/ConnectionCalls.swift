import EtcdWire
import EventLoops
import HTTP2
import NIOCore
import NIOPosix
import Primitives

/// The calls in flight on one connection. Belongs to the connection's event loop.
final class ConnectionCalls: GRPCClientDelegate {
  private enum Call {
    case unary(UnaryCall)
    case stream(StreamID, HTTP2CallStream)
  }

  private struct UnaryCall {
    var stream: StreamID
    var answer: [UInt8]?
    let deadline: NIODeadline
    let timeout: Duration
    var silence: Duration
    /// How much of the answer had come when that was last looked at.
    var received = 0
    var nextLook = NIODeadline.distantFuture
    var complete: (Result<[UInt8], StoreError>) -> Void
  }

  private let authority: String
  private let scheme: String
  private let usability: Usability
  /// Sent with every call: a token, for instance.
  private var metadata: [HeaderField]
  private var client: GRPCClientConnection?
  private var calls: [UInt64: Call] = [:]
  /// Set to the earliest `nextLook` of all calls, or earlier.
  private let timer: DeadlineTimer
  private var isFlushScheduled = false
  /// The connection closes with its last call.
  private var isDraining: Bool = false
  private var templates: [String: HeaderTemplate] = [:]
  /// Told of the server's first settings, which come before anything else it says.
  private var greeting: EventLoopPromise<Void>?

  init(authority: String, scheme: String, usability: Usability, metadata: [HeaderField], loop: any EventLoop) {
    timer = DeadlineTimer(on: loop)
    self.authority = authority
    self.scheme = scheme
    self.usability = usability
    self.metadata = metadata
  }

  /// The handler for the channel. It keeps the gRPC connection alive, which in turn needs this object:
  /// both end with the channel.
  func makeHandler() -> HTTP2Handler {
    let client = GRPCClientConnection(
      authority: authority, scheme: scheme, delegate: self,
      maxMessageSize: HTTP2Transport.Limits.messageBytes)
    self.client = client
    return client.makeHandler()
  }

  func close() { client?.close() }

  func drain() {
    for case (let tag, .stream) in calls {
      end(tag, StoreError(.unknownOutcome, "the connection to \(authority) was lost"))
    }
    isDraining = true
    closeIfDrained()
  }

  /// Closes in a task of its own: the caller may be in the midst of a read.
  private func closeIfDrained() {
    guard isDraining, calls.isEmpty, let loop = client?.handler.eventLoop else { return }
    let bound: NIOLoopBound<ConnectionCalls> = NIOLoopBound(self, eventLoop: loop)
    loop.execute { bound.value.close() }
  }

  /// Succeeds when the server has sent its settings. Asked for once, before anything is read.
  func greeting(within timeout: Duration) -> EventLoopFuture<Void> {
    guard let loop = client?.handler.eventLoop else {
      return MultiThreadedEventLoopGroup.singleton.next().makeFailedFuture(
        StoreError(.unavailable, "\(authority) closed the connection at once"))
    }
    let promise = loop.makePromise(of: Void.self)
    greeting = promise
    let bound = NIOLoopBound(self, eventLoop: loop)
    let timer = loop.scheduleTask(
      in: .nanoseconds(Int64(clamping: timeout.wholeNanoseconds))
    ) {
      let calls = bound.value
      calls.greeted(.failure(StoreError(.unavailable, "\(calls.authority) timed out in the HTTP/2 handshake")))
    }
    promise.futureResult.whenComplete { _ in timer.cancel() }
    return promise.futureResult
  }

  private func greeted(_ result: Result<Void, any Error>) {
    greeting?.completeWith(result)
    greeting = nil
  }

  private func template(_ method: String, _ client: GRPCClientConnection) -> HeaderTemplate {
    if let template = templates[method] { return template }
    let template = client.makeTemplate(path: method, metadata: metadata)
    templates[method] = template
    return template
  }

  func setMetadata(_ metadata: [HeaderField]) {
    self.metadata = metadata
    templates = [:]
  }

  // MARK: Calls

  func start(
    _ tag: UInt64, _ method: String, _ request: [UInt8], timeout: Duration, silence: Duration,
    complete: @escaping (Result<[UInt8], StoreError>) -> Void
  ) {
    guard usability.isUsable, let client else {
      complete(.failure(StoreError(.unavailable, "the connection to \(authority) is closed")))
      return
    }
    let stream = request.withUnsafeBytes {
      client.call(template(method, client), $0, timeout: timeout, tag: tag)
    }
    guard let stream else {
      complete(.failure(StoreError(.unavailable, "\(authority) accepts no more calls")))
      return
    }
    let call = UnaryCall(
      stream: stream, deadline: .now() + .nanoseconds(Int64(clamping: timeout.wholeNanoseconds)),
      timeout: timeout, silence: min(silence, timeout), complete: complete)
    lookAgain(at: tag, call)
    flushSoon(client)
  }

  /// Flushes behind the tasks that wait on the loop: the calls that they start leave in the same write.
  private func flushSoon(_ client: GRPCClientConnection) {
    guard !isFlushScheduled, let loop = client.handler.eventLoop else { return }
    isFlushScheduled = true
    let bound = NIOLoopBound(self, eventLoop: loop)
    loop.execute {
      bound.value.isFlushScheduled = false
      bound.value.client?.flush()
    }
  }

  private func lookAgain(at tag: UInt64, _ call: consuming UnaryCall) {
    let time = min(call.deadline, .now() + .nanoseconds(Int64(clamping: call.silence.wholeNanoseconds)))
    call.nextLook = time
    calls[tag] = .unary(call)
    endLateCalls(by: time)
  }

  private func endLateCalls(by time: NIODeadline) {
    if time < timer.deadline ?? .distantFuture { timer.set(at: time) { self.endLateCalls() } }
  }

  /// Ends the calls that are late, or silent for too long: a large answer on a slow line is neither.
  private func endLateCalls() {
    let now = NIODeadline.now()
    for tag in Array(calls.keys) {
      guard let client, case .unary(var call) = calls[tag] else { continue }
      let received = client.receivedBytes(on: call.stream)
      if now < call.nextLook {
        endLateCalls(by: call.nextLook)
      } else if received > call.received || call.answer != nil, now < call.deadline {
        call.received = received
        lookAgain(at: tag, call)
      } else if now < call.deadline, let loop = client.handler.eventLoop {
        reportSilence(of: tag, call, on: loop)
      } else {
        end(tag, silenceError(call))
      }
    }
  }

  private func silenceError(_ call: UnaryCall) -> StoreError {
    StoreError(.unknownOutcome, "\(authority) gave no answer within \(call.silence)")
  }

  /// Fails a call for its caller, and keeps it open as a ``LateAnswer``.
  private func reportSilence(of tag: UInt64, _ call: UnaryCall, on loop: any EventLoop) {
    let (outcomes, sink) = AsyncStream<LateAnswer.Outcome>.makeStream()
    let bound: NIOLoopBound<ConnectionCalls> = NIOLoopBound(self, eventLoop: loop)
    sink.onTermination = { if case .cancelled = $0 { loop.execute { bound.value.cancel(tag) } } }
    var open: UnaryCall = call
    open.silence = call.timeout
    open.complete = { outcome in
      sink.yield(outcome)
      sink.finish()
    }
    lookAgain(at: tag, open)
    call.complete(.failure(silenceError(call).caused(by: LateAnswer(outcomes: outcomes))))
  }

  private static let hasLeader = HeaderField("hasleader", "true", indexing: .plain)

  func open(
    _ stream: HTTP2CallStream, _ method: String, requiresLeader: Bool
  ) -> Result<Void, StoreError> {
    guard usability.isUsable, let client,
      let id = client.open(
        template(method, client), extra: requiresLeader ? [Self.hasLeader] : [],
        tag: stream.tag)
    else {
      return .failure(StoreError(.unavailable, "the connection to \(authority) accepts no more calls"))
    }
    calls[stream.tag] = .stream(id, stream)
    client.flush()
    return .success(())
  }

  func send(_ tag: UInt64, _ message: [UInt8]) -> Result<Void, StoreError> {
    guard let client, case .stream(let id, _) = calls[tag],
      message.withUnsafeBytes({ client.send(id, $0) })
    else { return .failure(StoreError(.unavailable, "the call has ended")) }
    client.flush()
    return .success(())
  }

  func finishSending(_ tag: UInt64) {
    guard let client, case .stream(let id, _) = calls[tag] else { return }
    client.endSending(id)
    client.flush()
  }

  /// A stream's reader has caught up. More may have arrived since it said so.
  func resumeReceiving(_ tag: UInt64) {
    guard let client, case .stream(let id, let stream) = calls[tag], !stream.isFull else { return }
    client.handler.connection.setReceivePaused(false, on: id)
    client.flush()
  }

  func cancel(_ tag: UInt64) { end(tag, StoreError(.cancelled, "the call was cancelled")) }

  /// Gives up a call from this side.
  private func end(_ tag: UInt64, _ error: StoreError) {
    guard let call = calls.removeValue(forKey: tag) else { return }
    switch call {
    case .unary(let call):
      client?.cancel(call.stream)
      call.complete(.failure(error))
    case .stream(let id, let stream):
      client?.cancel(id)
      stream.finish(.failure(error))
    }
    client?.flush()
    closeIfDrained()
  }

  // MARK: GRPCClientDelegate

  func grpcConnected(_ client: GRPCClientConnection) {}

  func grpc(
    _ client: GRPCClientConnection, received message: UnsafeRawBufferPointer, stream: StreamID,
    tag: UInt64
  ) {
    switch calls[tag] {
    case .unary(var call):
      call.answer = Array(message)
      calls[tag] = .unary(call)
    case .stream(_, let receiver):
      if !receiver.deliver(Array(message)) { client.handler.connection.setReceivePaused(true, on: stream) }
    case nil: break
    }
  }

  func grpc(
    _ client: GRPCClientConnection, finished status: GRPCStatus, stream: StreamID, tag: UInt64
  ) {
    guard let call = calls.removeValue(forKey: tag) else { return }
    let error = status.code == .ok ? nil : StoreError(status)
    switch call {
    case .unary(let call):
      if let error {
        call.complete(.failure(error))
      } else if let answer = call.answer {
        call.complete(.success(answer))
      } else {
        call.complete(.failure(StoreError(.malformedAnswer, "the response has no message")))
      }
    case .stream(_, let stream):
      stream.finish(error.map { .failure($0) } ?? .success(()))
    }
    closeIfDrained()
  }

  func grpcAvailabilityChanged(_ client: GRPCClientConnection) {
    greeted(.success(()))
    if client.handler.connection.isPeerGoingAway { usability.end() }
  }

  func grpcClosed(_ client: GRPCClientConnection, error: (any Error)?) {
    usability.end()
    self.client = nil
    timer.stop()
    greeted(.failure(error ?? StoreError(.unavailable, "\(authority) closed the connection")))
    let left = calls
    calls = [:]
    let gone = StoreError(.unknownOutcome, "the connection to \(authority) was lost")
    for call in left.values {
      switch call {
      case .unary(let call): call.complete(.failure(gone))
      case .stream(_, let stream): stream.finish(.failure(gone))
      }
    }
  }
}

extension StoreError {
  private static let learner = "not supported for learner"

  /// What a gRPC status means to a client of the store.
  ///
  /// "Unavailable" is the delicate one: etcd uses it both for what it surely didn't do and for what it
  /// may have done. Only the texts tell; what isn't known to be harmless counts as unknown.
  public init(_ status: GRPCStatus) {
    let message = status.message
    switch status.code {
    case .unavailable:
      let isUndone = ["no leader", "not leader", "refused", "is not capable", Self.learner].contains {
        message.contains($0)
      }
      self.init(isUndone ? .unavailable : .unknownOutcome, message)
    // So say learners since etcd 3.6; another member serves.
    case .failedPrecondition where message.contains(Self.learner): self.init(.unavailable, message)
    case .deadlineExceeded: self.init(.unknownOutcome, message)
    case .outOfRange where message.contains("compacted"): self.init(.compacted, message)
    case .outOfRange where message.contains("future"): self.init(.futureRevision, message)
    case .notFound where message.contains("lease"): self.init(.leaseNotFound, message)
    case .resourceExhausted: self.init(.exhausted, message)
    case .cancelled: self.init(.cancelled, message)
    default: self.init(.refused, "\(status)")
    }
    self.status = status
  }
}
