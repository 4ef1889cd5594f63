import Glibc

extension LinuxFileSystem {
  /// How many bytes are truncated per step. A file system that discards freed blocks keeps the drive busy in proportion
  /// to their number.
  private static let removalStepBytes: Int = 8 << 20
  /// What is left after this time is freed at once, so that a slow disk doesn't hold up the next snapshot.
  private static let removalTime: Duration = .seconds(3)
  /// `F_SETLEASE`, which glibc declares only under `_GNU_SOURCE`.
  private static let setLease: Int32 = 1_024

  public func removeGradually(_ path: String) {
    forget(path)
    let file: Int32 = open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW)
    guard file >= 0 else { return }
    defer { close(file) }
    var status: stat = stat()
    // Unlink the file durably before truncating it, so that a crash can't leave a truncated file under its name.
    guard lseek(file, 0, SEEK_END) > Self.removalStepBytes, unlink(path) == 0, (try? syncParent(of: path)) != nil,
      fstat(file, &status) == 0, status.st_nlink == 0
    else { return }
    // The kernel grants a lease only if nobody else, such as a backup tool, has the file open.
    guard fcntl(file, Self.setLease, F_WRLCK) == 0, fcntl(file, Self.setLease, F_UNLCK) == 0 else { return }
    let deadline: ContinuousClock.Instant = .now + Self.removalTime
    for size in stride(from: status.st_size - Self.removalStepBytes, to: 0, by: -Self.removalStepBytes) {
      guard ContinuousClock.now < deadline, ftruncate(file, size) == 0, fsync(file) == 0 else { return }
    }
  }
}
