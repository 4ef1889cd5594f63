import NIOCore

/// One timeout of a connection that is set and cleared for every request, and hardly ever fires.
///
/// Scheduling a task allocates, and cancelling one searches the loop's heap, which holds a task for each connection. This
/// timer only notes the deadline. Its task stays scheduled, and moves itself when it comes too early.
///
/// It belongs to its event loop. Its owner calls `stop` when the connection ends.
public final class DeadlineTimer {
  private let loop: any EventLoop
  private var timeout: (deadline: NIODeadline, action: () -> Void)?
  private var scheduled: (deadline: NIODeadline, task: Scheduled<Void>)?

  public init(on loop: any EventLoop) { self.loop = loop }

  /// Replaces the timeout.
  public func set(in delay: TimeAmount, _ action: @escaping () -> Void) {
    let deadline = loop.now + delay
    timeout = (deadline, action)
    if let scheduled, scheduled.deadline <= deadline { return }
    schedule(at: deadline)
  }

  public func clear() { timeout = nil }

  /// Clears the timeout and frees the task.
  public func stop() {
    timeout = nil
    scheduled?.task.cancel()
    scheduled = nil
  }

  private func schedule(at deadline: NIODeadline) {
    scheduled?.task.cancel()
    let timer = NIOLoopBound(self, eventLoop: loop)
    scheduled = (deadline, loop.scheduleTask(deadline: deadline) { timer.value.fire(at: deadline) })
  }

  private func fire(at time: NIODeadline) {
    scheduled = nil
    guard let (deadline, action) = timeout else { return }
    guard deadline <= time else { return schedule(at: deadline) }
    timeout = nil
    action()
  }
}
