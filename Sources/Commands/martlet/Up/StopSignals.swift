import Glibc

/// The signal that asked `martlet up` to stop, for loops that look now and then.
final class StopSignals: Sendable {
  /// A closed terminal counts as a Ctrl-C.
  init() { TerminationSignal.installWithHangup() }

  var isRaised: Bool { TerminationSignal.received != nil }
  var isTermination: Bool { TerminationSignal.received == SIGTERM }

  /// Runs `work`, and cancels it if a signal comes first.
  func cancelling<Result: Sendable>(_ work: @escaping @Sendable () async throws -> Result) async throws -> Result {
    let task = Task(operation: work)
    let watcher = Task {
      await TerminationSignal.wait()
      if isRaised { task.cancel() }
    }
    defer { watcher.cancel() }
    do { return try await task.value } catch { throw isRaised ? CancellationError() : error }
  }
}
