import EventLoops
import NIOCore

/// Passes a response from the request's task to its HTTP/1.1 connection.
final class HTTP1Output: Sendable {
  /// The executor of the request's tasks; nil for the global executor.
  let executor: EventLoopExecutor?
  private let connection: NIOLoopBound<(handler: HTTP1Handler, context: ChannelHandlerContext)>
  private let channel: any Channel

  init(_ handler: HTTP1Handler, _ context: ChannelHandlerContext, executor: EventLoopExecutor?) {
    self.executor = executor
    connection = NIOLoopBound((handler, context), eventLoop: context.eventLoop)
    channel = context.channel
  }

  func send(_ response: HTTPResponse) async {
    guard case .upgrade(let framing, let serve) = response.body else {
      return onLoop { $0.begin($1, response, self) }
    }
    do {
      let stream = try await connection.eventLoop.submit { [connection] in
        try connection.value.handler.upgrade(connection.value.context, response, to: framing)
      }.get()
      guard let stream else { return }
      await serve(stream)
      stream.closeAfterDelivery()
    } catch {
      channel.close(promise: nil)
    }
  }

  /// Runs the producer of a streamed body, after the response head has been sent.
  func run(_ produce: @Sendable (ResponseWriter) async throws -> Void) async {
    do {
      try await produce(
        ResponseWriter { [self] bytes in
          try await withCheckedThrowingContinuation { producer in onLoop { $0.writePiece($1, bytes, producer) } }
        })
      onLoop { $0.endStream($1) }
    } catch {
      // Cutting the connection is the only way to say "incomplete" once the head is out.
      channel.close(promise: nil)
    }
  }

  private func onLoop(_ work: @escaping @Sendable (HTTP1Handler, ChannelHandlerContext) -> Void) {
    connection.eventLoop.enter { [connection] in work(connection.value.handler, connection.value.context) }
  }
}
