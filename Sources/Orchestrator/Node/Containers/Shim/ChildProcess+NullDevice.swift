import CLinux
import Glibc
import Linux

extension ChildProcess {
  /// As `start`, but unused streams get a null device that no other process has.
  ///
  /// crun makes a container's user the owner of its streams, and so would give away the machine's /dev/null.
  func startWithOwnNullDevice() throws(SystemError) -> pid_t {
    // The result is negative where devices can't be made, as in a user namespace.
    let null: Int32 = clinux_open_own_null_device()
    defer { if null >= 0 { close(null) } }
    var program: ChildProcess = self
    for stream in [\Self.input, \.output, \.error] where null >= 0 && program[keyPath: stream] < 0 {
      program[keyPath: stream] = null
    }
    return try program.start()
  }
}
