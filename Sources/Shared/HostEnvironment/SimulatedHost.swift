/// What a simulator gives a process in place of the machine's clocks, timers, random numbers and mounts.
///
/// Everything runs on the simulator's one thread. See `Docs/Internals/Decisions/0015-simulated-control-plane.md`.
package protocol SimulatedHost: AnyObject {
  /// The monotonic clock.
  var uptime: Duration { get }
  /// The wall clock, since 1970.
  var wallTime: Duration { get }
  func random() -> UInt64
  /// Runs `work` after `delay`, in the calling simulated process.
  func schedule(after delay: Duration, _ work: @escaping () -> Void)
  /// As `Task.sleep`.
  func sleep(for duration: Duration) async throws
  /// As `/proc/self/mountinfo`.
  var mountTable: String { get }
}

/// Nil in the shipped programs. A simulator sets it once, before any task runs.
package nonisolated(unsafe) var simulatedHost: (any SimulatedHost)?
