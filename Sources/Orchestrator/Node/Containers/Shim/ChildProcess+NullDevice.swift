import Glibc
import Linux

extension ChildProcess {
  /// As `start`, but unused streams get a null device that no other process has.
  ///
  /// crun makes a container's user the owner of its streams, and so would give away the machine's /dev/null.
  func startWithOwnNullDevice() throws(SystemError) -> pid_t {
    let null: Int32 = Self.makeNullDevice()
    defer { if null >= 0 { close(null) } }
    var program: ChildProcess = self
    for stream in [\Self.input, \.output, \.error] where program[keyPath: stream] < 0 {
      program[keyPath: stream] = null
    }
    return try program.start()
  }

  /// Returns -1 where devices can't be made, as in a user namespace.
  private static func makeNullDevice() -> Int32 {
    // Other file systems may be mounted with `nodev`.
    let path: String = "/dev/.martlet-null-\(getpid())-\(pthread_self())"
    var null: stat = stat()
    defer { unlink(path) }
    guard stat("/dev/null", &null) == 0, mknodat(AT_FDCWD, path, null.st_mode, null.st_rdev) == 0 else { return -1 }
    chmod(path, 0o666)
    return open(path, O_RDWR | O_CLOEXEC)
  }
}
