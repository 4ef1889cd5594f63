import NIOCore

/// One timeout of a connection that is set and cleared for every request, and hardly ever fires.
///
/// Scheduling a task allocates, and cancelling one searches the loop's heap, which holds a task for each connection. So
/// this timer only records the deadline. Its task stays scheduled, and reschedules itself if it fires before the
/// deadline. If the deadline is earlier than the scheduled task, another task is added, and the later task is kept for
/// future timeouts.
///
/// It belongs to its event loop. Its owner calls `stop` when the connection ends.
public final class DeadlineTimer {
  private let loop: any EventLoop
  private var timeout: (deadline: NIODeadline, action: () -> Void)?
  /// The scheduled tasks, sorted so that the earliest deadline is last.
  private var scheduled: [(deadline: NIODeadline, task: Scheduled<Void>)] = []

  public init(on loop: any EventLoop) { self.loop = loop }

  /// Replaces the timeout.
  public func set(in delay: TimeAmount, _ action: @escaping () -> Void) { set(at: loop.now + delay, action) }

  public func set(at deadline: NIODeadline, _ action: @escaping () -> Void) {
    timeout = (deadline, action)
    wake(by: deadline)
  }

  /// Nil while no timeout is set.
  public var deadline: NIODeadline? { timeout?.deadline }

  public func clear() { timeout = nil }

  /// Clears the timeout and frees the tasks.
  public func stop() {
    timeout = nil
    for (_, task) in scheduled { task.cancel() }
    scheduled = []
  }

  private func wake(by deadline: NIODeadline) {
    if let next = scheduled.last, next.deadline <= deadline { return }
    let timer = NIOLoopBound(self, eventLoop: loop)
    scheduled.append((deadline, loop.scheduleTask(deadline: deadline) { timer.value.fire(at: deadline) }))
  }

  private func fire(at time: NIODeadline) {
    scheduled.removeAll { $0.deadline <= time }
    guard let (deadline, action) = timeout else { return }
    guard deadline <= time else { return wake(by: deadline) }
    timeout = nil
    action()
  }
}
