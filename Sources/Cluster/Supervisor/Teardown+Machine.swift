import Glibc
import Linux
import Machines
import Primitives

extension Teardown {
  /// Returns with the directory's lock, so that nothing starts meanwhile.
  ///
  /// - Parameter keepsPods: leaves the pods running, if `martlet up` has `--keep-pods`.
  public static func stop(_ directory: String, disablesService: Bool, keepsPods: Bool = false) async throws {
    try SystemService.stop(dataDirectory: directory, disable: disablesService)
    var signalled: pid_t?
    while let owner = try Preflight.tryLock(directory) {
      if owner != signalled, owner > 0 {
        guard kill(owner, keepsPods ? SIGTERM : SIGINT) == 0 || errno == ESRCH else {
          throw StartFailure("cannot stop 'martlet up' (pid \(owner)): \(errorText(errno))")
        }
        signalled = owner
      }
      try await Task.sleep(for: .milliseconds(50))
    }
    if !keepsPods { try await Teardown(directory: DataDirectory.spelledAsRunning(directory)).all() }
  }
}
