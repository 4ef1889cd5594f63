#if canImport(Glibc)
  import Glibc
#endif

/// Which parts get the processor first when it is scarce.
///
/// A write needs many wake-ups of store and API server in a row. If each queues behind the threads of all other parts,
/// requests outlast their timeouts, and the retries keep the processor busy.
enum PartPriority {
  private static let niceValues: [String: Int32] = ["store": -15, "apiserver": -10]

  /// Runs `spawn` with a part's nice value, which the child inherits from the calling thread.
  ///
  /// A nice value that the user has chosen stays, and so does that of a process without `CAP_SYS_NICE`.
  static func apply(of part: String, to spawn: () throws -> pid_t) rethrows -> pid_t {
    // On Linux, `nice` adds to the value of the calling thread alone, and returns the sum.
    guard let value = niceValues[part], nice(0) == 0, nice(value) == value else { return try spawn() }
    defer { nice(-value) }
    return try spawn()
  }
}
