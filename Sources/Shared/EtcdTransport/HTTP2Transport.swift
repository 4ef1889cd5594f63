import EventLoops
import HTTP2
import NIOCore
import NIOPosix
import NIOSSL
import Primitives
import Synchronization
import TLSTrust

/// gRPC calls over one HTTP/2 connection to one member.
///
/// Callers are tasks on any thread; the connection's state belongs to its event loop. A call hops there
/// once to start and its task resumes from there once when it ends.
public final class HTTP2Transport: CallTransport {
  public enum Limits {
    /// Bytes of one answer. A page of 500 large objects stays below this.
    public static let messageBytes = 512 << 20
    /// Bytes of a stream's messages that wait for their reader; at this many the member is made to wait.
    /// One HTTP/2 window, 2 MiB, may still arrive.
    public static let queuedStreamBytes = 1 << 20
  }

  /// How connections to `https` endpoints are made.
  public struct TLS: Sendable {
    /// PEM text; empty: the system's roots.
    public var roots: String
    /// The client's certificate and key as PEM text, where the store asks for them.
    public var certificate: String?
    public var key: String?
    /// False takes whatever certificate the server shows: for trying out, never for data.
    public var verifiesServer = true
    /// The name that the server's certificate must be for, where it isn't the endpoint's.
    public var serverName: String?

    public init(roots: String = "", certificate: String? = nil, key: String? = nil) {
      self.roots = roots
      self.certificate = certificate
      self.key = key
    }

    func makeContext() throws -> TLSContext { try TLSContext(configuration(for: ["h2"])) }

    /// The same for a client of another protocol.
    ///
    /// - Parameter protocols: as ALPN names them.
    /// - Throws: `TLSConfigurationError` for certificates and keys that can't be parsed.
    public func configuration(for protocols: [String]) throws -> TLSConfiguration {
      var configuration: TLSConfiguration = try .client(trusting: roots, protocols: protocols)
      if !verifiesServer { configuration.certificateVerification = .none }
      if let certificate, let key { try configuration.present(certificate: certificate, key: key) }
      return configuration
    }
  }

  private let loop: any EventLoop
  private let calls: NIOLoopBound<ConnectionCalls>
  private let usability: Usability

  private init(loop: any EventLoop, calls: NIOLoopBound<ConnectionCalls>, usability: Usability) {
    self.loop = loop
    self.calls = calls
    self.usability = usability
  }

  /// What `StoreClient` connects with: plain where the endpoint is `http`.
  ///
  /// - Parameters:
  ///   - tls: asked for each connection, so that renewed certificates come into use.
  ///   - metadata: headers of every call.
  public static func connector(
    group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
    tls: @escaping @Sendable () throws -> TLS = { TLS() }, metadata: [HeaderField] = []
  ) -> StoreClient.Connect {
    { (endpoint, timeout) async throws(StoreError) in
      try await connect(to: endpoint, timeout: timeout, group: group, tls: tls, metadata: metadata)
    }
  }

  /// One connection, which is there when this returns.
  public static func connect(
    to endpoint: StoreClient.Endpoint, timeout: Duration,
    group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton, tls: @Sendable () throws -> TLS,
    metadata: [HeaderField] = []
  ) async throws(StoreError) -> HTTP2Transport {
    do {
      return try await connect(
        to: endpoint, timeout: timeout, group: group, tls: try tls(), metadata: metadata)
    } catch {
      throw StoreError(.unavailable, "can't connect to \(endpoint): \(ConnectionFailureText.describe(error))")
    }
  }

  private static func connect(
    to endpoint: StoreClient.Endpoint, timeout: Duration, group: any EventLoopGroup,
    tls: TLS, metadata: [HeaderField]
  ) async throws -> HTTP2Transport {
    let context = endpoint.isSecure ? try tls.makeContext() : nil
    // Nothing is read before the handler is in place.
    let bootstrap = ClientBootstrap(group: group)
      .channelOption(.autoRead, value: false)
      .connectTimeout(.nanoseconds(Int64(clamping: timeout.wholeNanoseconds)))
    let channel: any Channel
    if let path = endpoint.socketPath {
      channel = try await bootstrap.connect(unixDomainSocketPath: path).get()
    } else {
      channel = try await bootstrap.channelOption(.tcpOption(.tcp_nodelay), value: 1)
        .connect(host: endpoint.host, port: endpoint.port).get()
    }
    let usability = Usability()
    let calls = try await channel.eventLoop.submit {
      let calls = ConnectionCalls(
        authority: endpoint.authority, scheme: endpoint.isSecure ? "https" : "http",
        usability: usability, metadata: metadata, loop: channel.eventLoop)
      let pipeline = channel.pipeline.syncOperations
      try pipeline.addHandler(DirectWriter())
      if let context { try pipeline.addHandlers(context.clientHandlers(for: tls.serverName ?? endpoint.host)) }
      try pipeline.addHandler(calls.makeHandler())
      return NIOLoopBound(calls, eventLoop: channel.eventLoop)
    }.get()
    // A port that takes connections may still be no server, or one that is frozen: its first settings tell.
    let greeted = channel.eventLoop.flatSubmit { calls.value.greeting(within: timeout) }
    try await channel.setOption(.autoRead, value: true).get()
    do { try await greeted.get() } catch {
      channel.close(promise: nil)
      throw error
    }
    return HTTP2Transport(loop: channel.eventLoop, calls: calls, usability: usability)
  }

  public var isUsable: Bool { usability.isUsable }

  public func close() {
    usability.end()
    loop.execute { [calls] in calls.value.close() }
  }

  public func drain() {
    usability.end()
    loop.execute { [calls] in calls.value.drain() }
  }

  public func call(
    _ method: String, _ request: [UInt8], timeout: Duration, silence: Duration
  ) async throws(StoreError) -> [UInt8] {
    let tag = CallTag.next()
    let result: Result<[UInt8], StoreError> = await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        loop.execute { [calls] in
          calls.value.start(tag, method, request, timeout: timeout, silence: silence) {
            continuation.resume(returning: $0)
          }
        }
      }
    } onCancel: {
      loop.execute { [calls] in calls.value.cancel(tag) }
    }
    return try result.get()
  }

  /// Sends other headers with every call that starts from now on.
  public func setMetadata(_ metadata: [HeaderField]) {
    loop.execute { [calls] in calls.value.setMetadata(metadata) }
  }

  public func open(
    _ method: String, requiresLeader: Bool, timeout: Duration
  ) async throws(StoreError) -> any CallStream {
    let stream = HTTP2CallStream(tag: CallTag.next(), loop: loop, calls: calls)
    let result: Result<Void, StoreError> = await withCheckedContinuation { continuation in
      loop.execute { [calls] in
        continuation.resume(returning: calls.value.open(stream, method, requiresLeader: requiresLeader))
      }
    }
    try result.get()
    return stream
  }
}

/// Whether a connection can still be used, seen from any thread.
final class Usability: Sendable {
  private let flag = Atomic<Bool>(true)
  var isUsable: Bool { flag.load(ordering: .acquiring) }
  func end() { flag.store(false, ordering: .releasing) }
}

/// Numbers calls over all connections.
enum CallTag {
  private static let counter = Atomic<UInt64>(1)
  static func next() -> UInt64 { counter.wrappingAdd(1, ordering: .relaxed).oldValue }
}

/// A streaming call: messages wait here for their reader.
final class HTTP2CallStream: CallStream {
  let tag: UInt64
  private let loop: any EventLoop
  private let calls: NIOLoopBound<ConnectionCalls>

  private struct State {
    var messages: CircularBuffer<[UInt8]> = []
    var queuedBytes = 0
    /// From `Limits.queuedStreamBytes` until the reader has taken half of that.
    var isFull: Bool = false
    var end: Result<Void, StoreError>?
    var reader: CheckedContinuation<Result<[UInt8]?, StoreError>, Never>?
  }
  private let state = Mutex(State())

  init(tag: UInt64, loop: any EventLoop, calls: NIOLoopBound<ConnectionCalls>) {
    self.tag = tag
    self.loop = loop
    self.calls = calls
  }

  func send(_ message: [UInt8]) async throws(StoreError) {
    let result: Result<Void, StoreError> = await withCheckedContinuation { continuation in
      loop.execute { [calls, tag] in
        continuation.resume(returning: calls.value.send(tag, message))
      }
    }
    try result.get()
  }

  func next() async throws(StoreError) -> [UInt8]? {
    let result: Result<[UInt8]?, StoreError> = await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        var hasRoomAgain = false
        let ready: Result<[UInt8]?, StoreError>? = state.withLock { state in
          if !state.messages.isEmpty {
            let message = state.messages.removeFirst()
            state.queuedBytes -= message.count
            hasRoomAgain = state.isFull && state.queuedBytes <= HTTP2Transport.Limits.queuedStreamBytes / 2
            if hasRoomAgain { state.isFull = false }
            return .success(message)
          }
          if let end = state.end { return end.map { nil } }
          state.reader = continuation
          return nil
        }
        if hasRoomAgain { loop.execute { [calls, tag] in calls.value.resumeReceiving(tag) } }
        if let ready { continuation.resume(returning: ready) }
      }
    } onCancel: {
      cancel()
    }
    return try result.get()
  }

  func cancel() {
    finish(.failure(StoreError(.cancelled, "the call was cancelled")))
    loop.execute { [calls, tag] in calls.value.cancel(tag) }
  }

  func finishSending() {
    loop.execute { [calls, tag] in calls.value.finishSending(tag) }
  }

  var isFull: Bool { state.withLock { $0.isFull } }

  /// - Returns: whether there is room for more.
  func deliver(_ message: [UInt8]) -> Bool {
    let (hasRoom, reader) = state.withLock {
      state -> (Bool, CheckedContinuation<Result<[UInt8]?, StoreError>, Never>?) in
      if let reader = state.reader {
        state.reader = nil
        return (true, reader)
      }
      state.messages.append(message)
      state.queuedBytes += message.count
      if state.queuedBytes >= HTTP2Transport.Limits.queuedStreamBytes { state.isFull = true }
      return (!state.isFull, nil)
    }
    reader?.resume(returning: .success(message))
    return hasRoom
  }

  func finish(_ end: Result<Void, StoreError>) {
    let reader = state.withLock { state in
      if state.end == nil { state.end = end }
      defer { state.reader = nil }
      return state.reader
    }
    reader?.resume(returning: end.map { nil })
  }
}
