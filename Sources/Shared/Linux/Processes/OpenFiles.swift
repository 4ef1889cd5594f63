#if canImport(Glibc)
  import Glibc
#endif

/// How many files, sockets among them, the process may have open.
public enum OpenFiles {
  /// Raises the bound as far as it goes without privilege: a server's clients may be thousands, and the usual bound
  /// of 1,024 is there for programs that use `select`.
  ///
  /// - Returns: how many it may have then.
  @discardableResult
  public static func raiseLimit() -> Int {
    var limit = rlimit()
    let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    guard getrlimit(resource, &limit) == 0 else { return 1_024 }
    let before = limit.rlim_cur
    limit.rlim_cur = limit.rlim_max
    return Int(clamping: before < limit.rlim_max && setrlimit(resource, &limit) == 0 ? limit.rlim_max : before)
  }
}
