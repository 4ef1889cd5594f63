import Glibc
import Persistence

/// Distinguishes the files that a member wrote from a copy of them.
///
/// By its bytes, a segment that was copied before the high-water mark equals one whose last writes the disk has lost.
/// But no tool copies a file's inode number and change time, so each start records some in the file `fingerprint`. An
/// error here can't hide a loss: a supposed copy starts with a warning that names the missing entries.
struct LogFingerprint {
  private static let name: String = "fingerprint"

  /// The log's folder.
  let directory: String

  private var current: [UInt8]? {
    var (lock, mark): (stat, stat) = (stat(), stat())
    guard stat("\(directory)/LOCK", &lock) == 0, stat(WriteAheadLog.highWaterMarkPath(in: directory), &mark) == 0,
      // A write sets both times. They differ after a tool has restored the mark in place, with its old time.
      (mark.st_ctim.tv_sec, mark.st_ctim.tv_nsec) == (mark.st_mtim.tv_sec, mark.st_mtim.tv_nsec)
    else { return nil }
    return Array("\(mark.st_ino) \(lock.st_ctim.tv_sec) \(lock.st_ctim.tv_nsec)\n".utf8)
  }

  /// Whether the files are known to be those that the member last ran on.
  var matches: Bool {
    guard let current else { return false }
    return (try? LinuxFileSystem().read("\(directory)/\(Self.name)", at: 0, count: current.count + 1)) == current
  }

  /// Call this once the log is open. A full disk must not keep the member from starting, so errors are dropped.
  func record() {
    guard let current, !matches else { return }
    try? LinuxFileSystem().replace(Self.name, in: directory, with: current)
  }
}
