import CLinux
import Foundation

#if canImport(Glibc)
  import Glibc
#endif

/// How the parts of `martlet up` stop when it does, however it ends.
///
/// Each part has the reading end of one pipe as its standard input, and `martlet up` alone has the other end, into which
/// it never writes: a read returns when it is gone. The kernel's death signal (`PR_SET_PDEATHSIG`) is of no use here:
/// it comes when the *thread* ends that started the part, and pools end threads that have nothing to do.
public enum Supervision {
  /// Set for parts. They don't pass it on.
  private static let variable = "MARTLET_SUPERVISED"

  /// Whether this process is a part of `martlet up`.
  public static let isSupervised: Bool = getenv(variable) != nil

  /// What a part gets as its standard input; negative where there can be no pipe.
  private static let lifeline: CInt = {
    var ends: [CInt] = [-1, -1]
    return clinux_pipe_for_input(&ends) == 0 ? ends[0] : -1
  }()

  /// Starts a part.
  ///
  /// - Parameter start: gets the part's standard input. The environment is right while it runs.
  public static func start<Result>(_ start: (_ input: CInt) throws -> Result) rethrows -> Result {
    if lifeline >= 0 { setenv(variable, "1", 1) }
    defer { unsetenv(variable) }
    return try start(lifeline)
  }

  /// Lets this process, if it is a part, end as by SIGTERM when its supervisor is gone.
  public static func follow() {
    guard isSupervised else { return }
    unsetenv(variable)
    Thread.detachNewThread {
      var byte: UInt8 = 0
      while true {
        let count = read(STDIN_FILENO, &byte, 1)
        if count == 0 || count < 0 && errno != EINTR { break }
      }
      kill(getpid(), SIGTERM)
    }
  }
}
