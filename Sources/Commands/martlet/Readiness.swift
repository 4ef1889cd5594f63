import Logging
import Replica

#if canImport(Glibc)
  import Glibc
#endif

/// When a member begins to serve, and who hears of it.
enum Readiness {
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

  /// Keeps systemd's socket from this process's children: a store member among them would speak for all.
  static func keepNotificationsOwn() {
    _ = socketPath
    unsetenv("NOTIFY_SOCKET")
  }

  private static let socketPath: String? = getenv("NOTIFY_SOCKET").map { String(cString: $0) }

  /// Sends a message to the socket that `NOTIFY_SOCKET` names, if there is one. Source: sd_notify(3).
  static func notify(_ message: String) {
    guard let path = socketPath else { return }
    let handle = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard handle >= 0 else { return }
    defer { close(handle) }
    _ = withAddress(path) { sendto(handle, message, message.utf8.count, 0, $0, $1) }
  }

  /// Lends the address of a Unix socket to `body`; nil if no address holds the path.
  static func withAddress<Result>(_ path: String, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Result) -> Result? {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    var name = Array(path.utf8)
    guard name.count > 1, name.count < MemoryLayout.size(ofValue: address.sun_path) else { return nil }
    // The name of an abstract socket begins with a zero.
    if name[0] == UInt8(ascii: "@") { name[0] = 0 }
    withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: name) }
    let length = socklen_t(MemoryLayout<sa_family_t>.size + name.count)
    return withUnsafePointer(to: &address) { $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { body($0, length) } }
  }
}
