import Glibc

/// Removes large files in steps.
///
/// A file system that discards freed blocks keeps the drive busy in proportion to their number. Freeing a large file
/// at once would hold up the log's syncs on the same disk, and with them every write of the store.
public struct GradualRemoval {
  /// How many bytes are truncated per step.
  private static let stepBytes: Int = 8 << 20
  /// `F_SETLEASE`, which glibc declares only under `_GNU_SOURCE`.
  private static let setLease: Int32 = 1_024

  /// The limit for all files of this removal together. What is left then is freed at once, so that a slow disk doesn't
  /// hold up the next snapshot or log segment.
  private let deadline: ContinuousClock.Instant = .now + .seconds(3)

  public init() {}

  /// Returns whether the file was removed. If it is small or the time is up, it is left for the caller to unlink.
  @discardableResult
  public func remove(_ path: String) -> Bool {
    let file: Int32 = open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW)
    guard file >= 0 else { return false }
    defer { close(file) }
    guard .now < deadline, lseek(file, 0, SEEK_END) > Self.stepBytes, unlink(path) == 0 else { return false }
    // The unlink is made durable first, so that a crash can't leave a truncated file under its name.
    if (try? FolderSync.sync(FolderSync.parent(of: path))) != nil { shrink(file) }
    return true
  }

  /// Truncates an unlinked file step by step, unless somebody else can still read it.
  private func shrink(_ file: Int32) {
    var status: stat = stat()
    guard fstat(file, &status) == 0, status.st_nlink == 0 else { return }
    // The kernel grants a lease only if nobody else, such as a backup tool, has the file open.
    guard fcntl(file, Self.setLease, F_WRLCK) == 0, fcntl(file, Self.setLease, F_UNLCK) == 0 else { return }
    for size in stride(from: status.st_size - Self.stepBytes, to: 0, by: -Self.stepBytes) {
      guard .now < deadline, ftruncate(file, size) == 0, fsync(file) == 0 else { return }
    }
  }
}
