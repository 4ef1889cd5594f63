import Linux
import Logging
import Replica

extension Readiness {
  /// Calls `serve` when clients may be let in, and reports when they can do everything, as etcd does: test suites wait for
  /// the line in the log, and systemd for a word where a unit has `Type=notify`. Returns early if the task is cancelled.
  static func announce(_ replica: ReplicaService, log: Logger, serve: () async throws -> Void) async rethrows {
    guard await wait(every: .milliseconds(2), until: { !replica.restrictions.contains(.catchingUp) }) else { return }
    try await serve()
    // Without a quorum this may take any time.
    guard await wait(every: .milliseconds(50), until: { replica.status.isReady }) else { return }
    log.info("ready to serve client requests")
    notify("READY=1")
  }

  /// Meanwhile it puts off systemd's start time-out, which would end a member that catches up or waits for the others.
  private static func wait(every interval: Duration, until condition: () -> Bool) async -> Bool {
    var nextExtension = ContinuousClock.now + .seconds(10)
    while !condition() {
      if ContinuousClock.now >= nextExtension {
        nextExtension = .now + .seconds(10)
        notify("EXTEND_TIMEOUT_USEC=60000000")
      }
      do { try await Task.sleep(for: interval) } catch { return false }
    }
    return true
  }
}
