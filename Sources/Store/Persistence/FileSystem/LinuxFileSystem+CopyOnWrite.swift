import Glibc

// Copy-on-write file systems need free space even to overwrite a block, so a prewritten file reserves no space on them.

extension LinuxFileSystem {
  /// Source: ioctl_iflags(2), linux/fs.h. The requests' numbers are those of x86-64 and arm64.
  private enum InodeFlags {
    static let get: UInt = 0x8008_6601
    static let set: UInt = 0x4008_6602
    static let compress: Int32 = 0x4
    static let noCopyOnWrite: Int32 = 0x80_0000
  }

  /// Asks that an empty file be overwritten in place, as `chattr +C` does. File systems without the attribute refuse,
  /// which is no error: most of them overwrite in place anyway.
  func disableCopyOnWrite(_ handle: Handle) {
    var flags: Int32 = 0
    guard ioctl(handle.descriptor, InodeFlags.get, &flags) == 0 else { return }
    if flags & InodeFlags.compress != 0 {
      // The compression flag is inherited from the directory. btrfs requires a separate call to clear it.
      flags &= ~InodeFlags.compress
      _ = ioctl(handle.descriptor, InodeFlags.set, &flags)
    }
    flags |= InodeFlags.noCopyOnWrite
    _ = ioctl(handle.descriptor, InodeFlags.set, &flags)
  }

  /// Syncs the file, and reads the bytes back past the page cache.
  public func isDurable(_ bytes: [UInt8], at offset: UInt64, of path: String) -> Bool {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC | DirectFile.openDirectly)
    guard descriptor >= 0 else { return false }
    defer { close(descriptor) }
    // A file system may serve a direct read from the cache after all, so the cache is emptied first.
    guard fdatasync(descriptor) == 0, posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED) == 0 else { return false }
    return readDirectly(descriptor, at: offset, count: bytes.count) == bytes
  }
}
