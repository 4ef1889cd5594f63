import HTTP1Client
import HTTP2
import NIOCore
import NIOPosix
import SwiftProtobuf

/// Calls one gRPC service at a Unix socket.
///
/// Each call has its own connection. That is cheap on a Unix socket, and a plug-in that restarts or hangs in one call
/// leaves nothing behind that could hold up the next.
public struct RPCClient: Sendable {
  public enum Limits {
    /// Bytes of one message, as in kubelet.
    public static let messageBytes: Int = 16 << 20
    /// Messages of a stream that wait for their reader. One more fails the call.
    public static let queuedMessages: Int = 256
  }

  public let socket: String
  private let service: String

  /// - Parameters:
  ///   - socket: a path, with or without `unix://`.
  ///   - service: with its package, such as `csi.v1.Node`.
  public init(socket: String, service: String) {
    self.socket = String(socket.trimmingPrefix("unix://"))
    self.service = service
  }

  /// Whether a process accepts connections at the socket.
  public func isListening() async -> Bool {
    let channel: (any Channel)? = try? await withShortPath(socket) { path in
      try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connect(unixDomainSocketPath: path).get()
    }
    channel?.close(promise: nil)
    return channel != nil
  }

  /// Makes a call with one response.
  public func call<Response: Message>(
    _ method: String, _ request: some Message, timeout: Duration
  ) async throws(RPCError) -> Response {
    let response = try await within(timeout) { () throws(RPCError) -> Response in
      var last: Response?
      try await stream(method, request, timeout: timeout) { (response: Response) in last = response }
      guard let last else { throw RPCError(.unknown, "\(method) ended without a response") }
      return last
    }
    if let response { return response }
    if Task.isCancelled { throw RPCError(.cancelled, "\(method) was cancelled") }
    throw RPCError(.deadlineExceeded, "no response to \(method) from \(socket) within \(timeout)")
  }

  /// Hands each response to `receive`, until the server ends the call or the task is cancelled.
  public func stream<Response: Message>(
    _ method: String, _ request: some Message, receive: @Sendable (Response) async -> Void
  ) async throws(RPCError) {
    try await stream(method, request, timeout: nil, receive: receive)
  }

  private func stream<Response: Message>(
    _ method: String, _ request: some Message, timeout: Duration?, receive: (Response) async -> Void
  ) async throws(RPCError) {
    do {
      let bytes: [UInt8] = try request.serializedBytes()
      let (responses, sink) = OutgoingCall.Responses.makeStream(
        bufferingPolicy: .bufferingOldest(Limits.queuedMessages))
      let channel = try await withShortPath(socket) { path in
        try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).channelInitializer { channel in
          channel.eventLoop.makeCompletedFuture {
            try OutgoingCall(path: "/\(service)/\(method)", request: bytes, timeout: timeout, sink: sink)
              .attach(to: channel)
          }
        }.connect(unixDomainSocketPath: path).get()
      }
      defer { channel.close(promise: nil) }
      for try await response in responses { await receive(try Response(serializedBytes: response)) }
      if Task.isCancelled { throw RPCError(.cancelled, "\(method) was cancelled") }
    } catch let error as RPCError {
      throw error
    } catch let error as BinaryDecodingError {
      throw RPCError(.unknown, "invalid response to \(method) from \(socket): \(error)")
    } catch {
      throw RPCError(.unavailable, "\(socket): \(error)")
    }
  }
}

/// The one call of a connection. Lives on the connection's event loop.
private final class OutgoingCall: GRPCClientDelegate {
  typealias Responses = AsyncThrowingStream<[UInt8], any Error>

  private let path: String
  private let request: [UInt8]
  private let timeout: Duration?
  private let sink: Responses.Continuation

  init(path: String, request: [UInt8], timeout: Duration?, sink: Responses.Continuation) {
    self.path = path
    self.request = request
    self.timeout = timeout
    self.sink = sink
  }

  func attach(to channel: any Channel) throws {
    let client = GRPCClientConnection(
      authority: "localhost", delegate: self, maxMessageSize: RPCClient.Limits.messageBytes)
    try channel.pipeline.syncOperations.addHandler(client.makeHandler(limits: .unixSocket))
    // The connection doesn't retain its delegate.
    channel.closeFuture.assumeIsolated().whenComplete { _ in self.fail(.unavailable, "the connection was closed") }
  }

  private func fail(_ code: RPCError.Code, _ message: String) { sink.finish(throwing: RPCError(code, message)) }

  func grpcConnected(_ client: GRPCClientConnection) {
    let stream = request.withUnsafeBytes { client.call(client.makeTemplate(path: path), $0, timeout: timeout, tag: 1) }
    if stream == nil { fail(.unavailable, "the server accepts no calls") }
  }

  func grpc(_ client: GRPCClientConnection, received message: UnsafeRawBufferPointer, stream: StreamID, tag: UInt64) {
    if case .dropped = sink.yield(Array(message)) { fail(.resourceExhausted, "\(path) sends faster than it is read") }
  }

  func grpc(_ client: GRPCClientConnection, finished status: GRPCStatus, stream: StreamID, tag: UInt64) {
    if status.code == .ok { sink.finish() } else { fail(status.code, status.message) }
  }

  func grpcClosed(_ client: GRPCClientConnection, error: (any Error)?) {}
}

extension HTTP2Limits {
  /// The kernel reports a dead peer, so a plug-in that is merely slow keeps its connection.
  fileprivate static var unixSocket: HTTP2Limits {
    var limits = HTTP2Limits()
    limits.keepAliveInterval = .seconds(24 * 3_600)
    return limits
  }
}
