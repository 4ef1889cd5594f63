#if canImport(Glibc)
  import Glibc
#endif

/// Reports to systemd, or to `martlet up`, that this process is ready.
public enum Readiness {
  /// Hides `NOTIFY_SOCKET` from child processes. Otherwise a child that runs a store member would report readiness for
  /// the whole service.
  public static func keepNotificationsOwn() {
    _ = socketPath
    unsetenv("NOTIFY_SOCKET")
  }

  private static let socketPath: String? = getenv("NOTIFY_SOCKET").map { String(cString: $0) }

  /// Sends a message to the socket that `NOTIFY_SOCKET` names, if there is one. Source: sd_notify(3).
  public static func notify(_ message: String) {
    guard let path = socketPath else { return }
    let handle = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard handle >= 0 else { return }
    defer { close(handle) }
    _ = UnixSocket.withAddress(path) { sendto(handle, message, message.utf8.count, 0, $0, $1) }
  }
}
