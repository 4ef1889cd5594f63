import Glibc
import Linux

/// The signal that asked `martlet up` to stop, for loops that poll for it.
public final class StopSignals: Sendable {
  /// A closed terminal counts as a Ctrl-C.
  public init() { TerminationSignal.installWithHangup() }

  var isRaised: Bool { TerminationSignal.received != nil }
  var isTermination: Bool { TerminationSignal.received == SIGTERM }

  /// Calls `body` when the first signal has come.
  func onRaise(_ body: @escaping @Sendable () -> Void) {
    Task {
      await TerminationSignal.wait()
      body()
    }
  }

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
