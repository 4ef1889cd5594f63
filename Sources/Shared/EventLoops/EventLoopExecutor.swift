import HostEnvironment
import NIOCore

/// Runs tasks on event loops.
///
/// A task that talks over the network changes threads at each step: from a connection's loop to a thread of the global
/// executor and back. Each wake-up costs about as much as parsing a small object. Here a task continues on the loop that
/// resumed it. While it computes, that loop's connections wait, so it must not block.
public final class EventLoopExecutor: TaskExecutor {
  private let loops: any EventLoopGroup

  /// - Parameter loops: a group, or a single event loop.
  public init(_ loops: any EventLoopGroup) { self.loops = loops }

  public func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    let run: @Sendable () -> Void = { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    if let simulatedHost { simulatedHost.schedule(after: .zero, run) } else { loops.any().execute(run) }
  }
}

extension EventLoopGroup {
  /// Waits a moment, and can't be cancelled. `Task.sleep` would wake two other threads on its way back to the caller's loop.
  public func pause(for duration: Duration) async {
    // The continuation is unchecked, because it never resumes if a simulated process crashes before the timer fires.
    await withUnsafeContinuation { continuation in
      run(after: duration) { continuation.resume() }
    }
  }

  /// A timer on the host's clock, which can't be cancelled.
  public func run(after delay: Duration, _ work: @escaping @Sendable () -> Void) {
    if let simulatedHost { return simulatedHost.schedule(after: delay, work) }
    self.any().scheduleTask(in: TimeAmount(delay), work)
  }
}

extension EventLoop {
  /// Runs `work` at once where the caller is on this loop, and queues it otherwise. For tasks only: a channel handler
  /// would be reentered.
  public func enter(_ work: @escaping @Sendable () -> Void) {
    if inEventLoop { work() } else { execute(work) }
  }
}
