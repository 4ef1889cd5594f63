import EventLoops
import NIOPosix

/// Runs `work` and its child tasks on the event loops that carry the clients' connections. For components that only
/// compute and call the API server: nothing in `work` may block.
public func onEventLoops<Result: Sendable>(_ work: @Sendable () async throws -> Result) async rethrows -> Result {
  try await withTaskExecutorPreference(EventLoopExecutor(MultiThreadedEventLoopGroup.singleton), operation: work)
}
