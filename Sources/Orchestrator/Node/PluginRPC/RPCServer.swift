import Glibc
import HTTP2
import Linux
import NIOCore
import NIOPosix
import SwiftProtobuf

/// Serves gRPC methods at a Unix socket that only its owner may use.
public enum RPCServer {
  /// The handler of one method.
  public struct Method: Sendable {
    /// Sends one response of a stream. Throws if the call is over, or the client has fallen too far behind.
    public typealias Send = @Sendable ([UInt8]) async throws -> Void

    let answer: @Sendable ([UInt8]) async throws -> [UInt8]
    var stream: (@Sendable (Send) async throws -> Void)?

    /// A unary method whose messages are bytes.
    public init(answer: @escaping @Sendable ([UInt8]) async throws -> [UInt8]) { self.answer = answer }

    /// A method that ignores its request and streams responses. `handle` is cancelled when the client leaves.
    public static func streaming(_ handle: @escaping @Sendable (Send) async throws -> Void) -> Method {
      var method: Method = Method { _ in [] }
      method.stream = handle
      return method
    }

    /// An `RPCError` that `handle` throws becomes the call's status; any other error has the code `unknown`.
    public static func unary<Request: Message, Response: Message>(
      _ handle: @escaping @Sendable (Request) async throws -> Response
    ) -> Method {
      Method { try await handle(Request(serializedBytes: $0)).serializedBytes() }
    }
  }

  /// Serves until the task is cancelled. Replaces a socket that an earlier process left.
  ///
  /// - Parameter methods: by path, such as `/v1beta1.Registration/Register`.
  public static func serve(socket: String, methods: [String: Method]) async throws {
    let router = GRPCRouter(methods.keys.map { GRPCRouter.Method($0) })
    let listener = try await withShortPath(socket) { path in
      try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).childChannelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          let calls = IncomingCalls(methods: Array(methods.values), loop: channel.eventLoop)
          let connection = GRPCServerConnection(
            router: router, delegate: calls, maxMessageSize: RPCClient.Limits.messageBytes)
          try channel.pipeline.syncOperations.addHandler(connection.makeHandler())
          // The connection doesn't retain its delegate.
          channel.closeFuture.assumeIsolated().whenComplete { _ in withExtendedLifetime(calls) {} }
        }
      }.bind(unixDomainSocketPath: path, cleanupExistingSocketFile: true).get()
    }
    guard chmod(socket, 0o600) == 0 else {
      defer { listener.close(promise: nil) }
      throw SystemError("chmod", socket)
    }
    try await withTaskCancellationHandler {
      try await listener.closeFuture.get()
    } onCancel: {
      listener.close(promise: nil)
    }
  }
}

/// The calls of one connection. Lives on the connection's event loop.
private final class IncomingCalls: GRPCServerDelegate {
  private let methods: [RPCServer.Method]
  private let loop: any EventLoop
  private var streams: [StreamID: Task<Void, Never>] = [:]

  init(methods: [RPCServer.Method], loop: any EventLoop) {
    self.methods = methods
    self.loop = loop
  }

  func grpc(_ connection: GRPCServerConnection, unary method: Int, stream: StreamID, message: UnsafeRawBufferPointer) {
    let (method, request) = (methods[method], Array(message))
    // Nil is the end of a stream.
    let outcome: EventLoopPromise<[UInt8]?> = loop.makePromise()
    if let handle = method.stream {
      let send: RPCServer.Method.Send = sender(connection, stream)
      streams[stream] = outcome.completeWithTask {
        try await handle(send)
        return nil
      }
    } else {
      outcome.completeWithTask { try await method.answer(request) }
    }
    outcome.futureResult.assumeIsolated().whenComplete { result in
      self.streams[stream] = nil
      guard connection.isOpen(stream) else { return }
      switch result {
      case .success(nil): connection.finish(stream, GRPCStatus(.ok, ""))
      case .success(let response?): response.withUnsafeBytes { _ = connection.respond(stream, $0) }
      case .failure(let error as RPCError): connection.finish(stream, GRPCStatus(error.code, error.message))
      case .failure(let error): connection.finish(stream, GRPCStatus(.unknown, "\(error)"))
      }
      connection.flush()
    }
  }

  private func sender(_ connection: GRPCServerConnection, _ stream: StreamID) -> RPCServer.Method.Send {
    let bound: NIOLoopBound<GRPCServerConnection> = NIOLoopBound(connection, eventLoop: loop)
    return { [loop] message in
      try await loop.submit {
        guard bound.value.isOpen(stream) else { throw CancellationError() }
        guard bound.value.queuedBytes(on: stream) <= RPCClient.Limits.messageBytes else {
          throw RPCError(.resourceExhausted, "the client reads too slowly")
        }
        message.withUnsafeBytes { _ = bound.value.send(stream, $0) }
        bound.value.flush()
      }.get()
    }
  }

  // A unary call runs to its end.
  func grpc(_: GRPCServerConnection, cancelled stream: StreamID, method: Int) { streams[stream]?.cancel() }
  func grpcClosed(_: GRPCServerConnection) { for task in streams.values { task.cancel() } }

  // No method takes a stream of requests.
  func grpc(_: GRPCServerConnection, opened method: Int, stream: StreamID, headers: HeaderBlock) {}
  func grpc(_: GRPCServerConnection, received message: UnsafeRawBufferPointer, method: Int, stream: StreamID) {}
  func grpc(_: GRPCServerConnection, halfClosed stream: StreamID, method: Int) {}
  func grpc(_: GRPCServerConnection, writable stream: StreamID, method: Int) {}
  func grpcReadComplete(_: GRPCServerConnection) {}
}
