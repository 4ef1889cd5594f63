import HostEnvironment
import Linux
import Logging
import Replica

extension Readiness {
  /// Calls `serve` once clients may connect, and reports readiness once the member can serve every request, as etcd
  /// does: test suites wait for the log line, and systemd waits for `READY=1` if the unit has `Type=notify`. Returns
  /// early if the task is cancelled.
  static func announce(_ replica: ReplicaService, log: Logger, serve: () async throws -> Void) async rethrows {
    guard await wait(every: .milliseconds(2), until: { !replica.restrictions.contains(.catchingUp) }) else { return }
    try await serve()
    // Without a quorum this may take any time.
    guard await wait(every: .milliseconds(50), until: { replica.status.isReady }) else { return }
    log.info("ready to serve client requests")
    notify("READY=1")
  }

  /// Polls `condition`, and keeps extending systemd's start timeout, which would otherwise kill a member that is
  /// catching up or waiting for its peers.
  static func wait(every interval: Duration, until condition: () -> Bool) async -> Bool {
    var nextExtension = ContinuousClock.now + .seconds(10)
    while !condition() {
      if ContinuousClock.now >= nextExtension {
        nextExtension = .now + .seconds(10)
        notify("EXTEND_TIMEOUT_USEC=60000000")
      }
      do { try await Task.pause(for: interval) } catch { return false }
    }
    return true
  }
}
