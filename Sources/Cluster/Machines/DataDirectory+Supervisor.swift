import Linux
import StoreMember

// Which process runs in which data directory, by the lock that it has open.

extension DataDirectory {
  /// The data directory of a `martlet up`; nil for any other process.
  public static func ofSupervisor(_ pid: Int32) -> String? {
    let suffix: String = "/" + lockFile
    return openFiles(of: pid).first { $0.hasSuffix(suffix) }.map { String($0.dropLast(suffix.count)) }
  }

  /// The process of the stand-alone member that runs in a directory.
  public static func member(in directory: String) -> Int32? {
    let log: String = (try? StoreLogPlace.directory(of: directory)) ?? directory + "/wal"
    let lock: String = resolved(log) + "/LOCK"
    return Disk.names(in: "/proc").compactMap { Int32($0) }.first { openFiles(of: $0).contains(lock) }
  }

  private static func openFiles(of pid: Int32) -> [String] {
    Disk.names(in: "/proc/\(pid)/fd").compactMap { Disk.target(ofLink: "/proc/\(pid)/fd/\($0)") }
  }
}
