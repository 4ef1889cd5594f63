#if canImport(Glibc)
  import Glibc
#endif

/// How many files, sockets among them, the process may have open.
public enum OpenFiles {
  /// The service's bound. Containers inherit it, and some programs loop over all descriptors that they may have.
  private static let most: rlim_t = 1 << 20

  /// Raises the bound to ``most``, as far as that needs no privilege: a server's clients may be thousands, and the
  /// usual bound of 1,024 is there for programs that use `select`.
  ///
  /// - Returns: how many it may have then.
  @discardableResult
  public static func raiseLimit() -> Int {
    var limit = rlimit()
    let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    guard getrlimit(resource, &limit) == 0 else { return 1_024 }
    let before = limit.rlim_cur
    let wanted: rlim_t = min(limit.rlim_max, most)
    limit.rlim_cur = wanted
    return Int(clamping: before < wanted && setrlimit(resource, &limit) == 0 ? wanted : before)
  }
}
