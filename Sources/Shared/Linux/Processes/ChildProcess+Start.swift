import Glibc

extension ChildProcess {
  /// As `spawn`, with an error that names the program.
  public func start() throws(SystemError) -> pid_t {
    do { return try spawn() } catch { throw SystemError("start", path, number: error.number) }
  }
}
