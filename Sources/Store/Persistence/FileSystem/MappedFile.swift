import Glibc

/// A memory-mapped scratch file. The mapping and the file are released with this object.
public final class MappedFile {
  public let bytes: UnsafeMutableRawBufferPointer
  /// False where ordinary memory stands in for the file.
  private let isMapped: Bool

  fileprivate init(_ bytes: UnsafeMutableRawBufferPointer, isMapped: Bool) {
    self.bytes = bytes
    self.isMapped = isMapped
  }

  deinit { if isMapped { munmap(bytes.baseAddress, bytes.count) } else { bytes.deallocate() } }

  /// Writes the changed pages to the disk. Blocks.
  public func flush() {
    guard isMapped, msync(bytes.baseAddress, bytes.count, MS_SYNC) != 0 else { return }
    // The kernel marks pages as clean even if writing them failed, and could later read different bytes back. A restart
    // rebuilds the contents.
    fatalError("a scratch file could not be written: \(String(cString: strerror(errno))); check the disk")
  }
}

extension FileSystem {
  /// For file systems that can't map files.
  public func mapScratchFile(in directory: String, bytes: Int) throws(PersistenceError) -> MappedFile {
    guard freeBytes(at: directory) >= bytes else {
      throw PersistenceError(.diskFull, "no space for a scratch file", path: directory)
    }
    return MappedFile(.allocate(byteCount: bytes, alignment: 16), isMapped: false)
  }
}

extension LinuxFileSystem {
  public func mapScratchFile(in directory: String, bytes: Int) throws(PersistenceError) -> MappedFile {
    let path: String = "\(directory)/scratch-\(UInt64.random(in: 0 ... .max))"
    let descriptor: Int32 = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw failure("open", errno, path: path) }
    let handle: Handle = Handle(descriptor: descriptor)
    defer { withExtendedLifetime(handle) {} }
    unlink(path)
    // On a full disk, writing to a page that has no block reserved would kill the process with SIGBUS.
    disableCopyOnWrite(handle)
    let error: Int32 = posix_fallocate(descriptor, 0, off_t(bytes))
    guard error == 0 else { throw failure("fallocate", error, path: path) }
    let start: UnsafeMutableRawPointer? = mmap(nil, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0)
    guard start != MAP_FAILED else { throw failure("mmap", errno, path: path) }
    return MappedFile(UnsafeMutableRawBufferPointer(start: start, count: bytes), isMapped: true)
  }
}
