import Glibc

/// A network namespace, kept alive for as long as this object is.
public final class NetworkNamespace {
  public let descriptor: Int32

  /// Nil where the process is gone.
  public init?(of pid: pid_t) {
    let descriptor = open("/proc/\(pid)/ns/net", O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    self.descriptor = descriptor
  }

  deinit { close(descriptor) }
}
