import Glibc
import Primitives
import Synchronization

// What is written past the page cache: the end of a log, and what nobody is about to read.
//
// With three members on one drive, `pwrite` and `fdatasync` of a small batch took 560 to 670 µs and 125 to 155 µs of
// CPU; one write that is direct and synchronous (`O_DIRECT | O_DSYNC`) took 390 to 490 µs and 85 to 105 µs
// (Docs/Internals/Formats/WAL.md). Such a write takes whole blocks, and the log goes on within one. So the last block is kept here:
// what the log had there before is written again, and what stands behind the new bytes is lost, as `writeEnd` says.

extension LinuxFileSystem {
  /// The file whose end is written directly.
  ///
  /// `@unchecked Sendable`: its fields belong to whoever performs an operation on the file, of which there is one at a
  /// time (`FileSystem`).
  final class DirectFile: @unchecked Sendable {
    static let blockBytes: UInt64 = 4096
    /// `O_DIRECT`, which the C library only shows to GNU's programs. (Linux, asm/fcntl.h)
    #if arch(arm64)
      static let openDirectly: Int32 = 0o200000
    #else
      static let openDirectly: Int32 = 0o40000
    #endif
    /// Bounds `buffer`. Larger batches go through the page cache.
    static let maximumBytes = 1 << 20
    /// What is written at once of what has time. The log's end waits behind one piece at most.
    static let pieceBytes = 128 << 10

    let path: String
    let handle: Handle
    /// The file never grows: what would go beyond this isn't written directly.
    let size: UInt64
    let buffer = DiskBuffer(capacity: 64 << 10)
    /// The block in which the last write ended, and where it stands; nil if it isn't known.
    let lastBlock = DiskBuffer(capacity: Int(blockBytes))
    var lastBlockOffset: UInt64?
    /// Whether the page cache may have something that isn't on disk. What is written directly is there at once.
    var needsSync = true

    init(path: String, handle: Handle, size: UInt64) {
      self.path = path
      self.handle = handle
      self.size = size
    }
  }

  /// See ``FileOperation/writeEnd(path:offset:bytes:)``.
  func writeEnd(
    _ bytes: UnsafeRawBufferPointer, path: String, offset: UInt64
  ) throws(PersistenceError) {
    if let file = try directFile(path), bytes.count <= DirectFile.maximumBytes,
      try write(bytes, directlyTo: file, at: offset)
    {
      return
    }
    noteBufferedWrite(to: path)
    try write(bytes, to: try handle(path, create: true), at: offset, path: path)
  }

  /// False if the file system doesn't write this directly; then nothing was written.
  private func write(
    _ bytes: UnsafeRawBufferPointer, directlyTo file: DirectFile, at offset: UInt64
  ) throws(PersistenceError) -> Bool {
    let start = offset / DirectFile.blockBytes * DirectFile.blockBytes
    let before = Int(offset - start)
    let used = before + bytes.count
    let count = (used + Int(DirectFile.blockBytes) - 1) / Int(DirectFile.blockBytes) * Int(DirectFile.blockBytes)
    guard let source = bytes.baseAddress, start + UInt64(count) <= file.size else { return false }

    file.buffer.reserve(count, keeping: 0)
    let target = file.buffer.base
    if before > 0 {
      if file.lastBlockOffset == start {
        target.copyMemory(from: file.lastBlock.base, byteCount: before)
      } else {
        let known = try read(file.path, at: start, upTo: before)
        guard known.count == before else { return false }
        known.withUnsafeBytes { target.copyMemory(from: $0.baseAddress!, byteCount: before) }
      }
    }
    (target + before).copyMemory(from: source, byteCount: bytes.count)
    memset(target + used, 0, count - used)

    // Whatever happens now, the file's last block is only known again once it was written.
    file.lastBlockOffset = nil
    guard try writeBlocks(target, count, to: file.handle, at: start, path: file.path) else {
      state.withLock { $0.writesDirectly = false }
      return false
    }
    let last = count - Int(DirectFile.blockBytes)
    file.lastBlock.base.copyMemory(from: target + last, byteCount: Int(DirectFile.blockBytes))
    file.lastBlockOffset = start + UInt64(last)
    return true
  }

  /// Writes whole blocks from aligned memory to a file that is open for direct writes. False if its file system has
  /// none; then nothing was written.
  func writeBlocks(
    _ base: UnsafeMutableRawPointer, _ count: Int, to handle: Handle, at offset: UInt64, path: String
  ) throws(PersistenceError) -> Bool {
    var written = 0
    while written < count {
      let position = offset + UInt64(written)
      let result = pwrite(handle.descriptor, base + written, count - written, off_t(clamping: position))
      if result > 0 {
        // Only whole blocks can go on directly.
        written += result / Int(DirectFile.blockBytes) * Int(DirectFile.blockBytes)
        if result < Int(DirectFile.blockBytes) {
          throw failure("pwrite (less than a block was written)", EIO, path: path, offset: position)
        }
      } else if result < 0, errno == EINVAL, written == 0 {
        return false
      } else if result == 0 {
        throw failure("pwrite (nothing was written)", EIO, path: path, offset: position)
      } else if errno != EINTR {
        throw failure("pwrite", errno, path: path, offset: position)
      }
    }
    return true
  }

  /// See ``FileOperation/writeUncached(path:offset:bytes:)``. The rest behind the last whole block goes through the cache.
  ///
  /// Piece by piece, and each is synced at once: what stays in the drive's own cache, the log's next sync would wait for.
  func writeUncached(
    _ bytes: UnsafeRawBufferPointer, path: String, offset: UInt64
  ) throws(PersistenceError) {
    var written = 0
    let whole = bytes.count / Int(DirectFile.blockBytes) * Int(DirectFile.blockBytes)
    if whole > 0, offset % DirectFile.blockBytes == 0, let source = bytes.baseAddress,
      let handle = openUncached(path, syncs: true)
    {
      let buffer = DiskBuffer(capacity: min(whole, DirectFile.pieceBytes))
      while written < whole {
        let count = min(buffer.capacity, whole - written)
        buffer.base.copyMemory(from: source + written, byteCount: count)
        let place = offset + UInt64(written)
        guard try writeBlocks(buffer.base, count, to: handle, at: place, path: path) else { break }
        written += count
      }
    }
    guard written < bytes.count else { return }
    noteBufferedWrite(to: path)
    try write(
      UnsafeRawBufferPointer(rebasing: bytes[written...]), to: try handle(path, create: true),
      at: offset + UInt64(written), path: path)
  }

  /// The file, opened or made, for direct writes; nil if its file system has none. What else is wrong shows without them
  /// as well.
  func openUncached(_ path: String, syncs: Bool) -> Handle? {
    let descriptor = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | (syncs ? O_DSYNC : 0) | DirectFile.openDirectly, 0o600)
    return descriptor < 0 ? nil : Handle(descriptor: descriptor)
  }

  /// The file opened for direct writes, in place of the one before; nil if its file system has none.
  private func directFile(_ path: String) throws(PersistenceError) -> DirectFile? {
    let (known, isPossible) = state.withLock { ($0.direct, $0.writesDirectly) }
    if let known, known.path == path { return isPossible ? known : nil }
    guard isPossible else { return nil }
    let descriptor = open(path, O_RDWR | O_CLOEXEC | O_DSYNC | DirectFile.openDirectly)
    if descriptor < 0 {
      // EINVAL: not on this file system. What else is wrong shows without O_DIRECT as well.
      if errno == EINVAL { state.withLock { $0.writesDirectly = false } }
      return nil
    }
    let handle = Handle(descriptor: descriptor)
    var status = stat()
    try check("fstat", path: path) { fstat(descriptor, &status) }
    let file = DirectFile(path: path, handle: handle, size: UInt64(clamping: status.st_size))
    state.withLock { $0.direct = file }
    return file
  }

  /// The page cache is about to have something of a file that isn't on disk.
  func noteBufferedWrite(to path: String) {
    guard let file = state.withLock({ $0.direct }), file.path == path else { return }
    file.lastBlockOffset = nil
    file.needsSync = true
  }

  /// The file is about to be another one, or as long as another.
  func forgetDirectFile(_ path: String) {
    state.withLock { if $0.direct?.path == path { $0.direct = nil } }
  }

  /// Waits until a file's bytes are durable.
  func syncData(_ path: String) throws(PersistenceError) {
    let direct = state.withLock { $0.direct }
    let file = direct?.path == path ? direct : nil
    if let file, !file.needsSync { return }
    // Not retried, not even after EINTR: a second success would prove nothing.
    if fdatasync(try handle(path, create: false).descriptor) != 0 {
      throw failure("fdatasync", errno, path: path)
    }
    guard let file else { return }
    file.needsSync = false
    // Nobody is about to read the log, and the next large batch can have the same pages.
    posix_fadvise(file.handle.descriptor, 0, 0, POSIX_FADV_DONTNEED)
  }
}

extension LinuxFileSystem {
  public func readUncached(_ path: String, at offset: UInt64, count: Int) throws(PersistenceError) -> [UInt8] {
    let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC | DirectFile.openDirectly)
    if descriptor >= 0 {
      defer { close(descriptor) }
      if let bytes = readDirectly(descriptor, at: offset, count: count) { return bytes }
      guard errno == EINVAL else { throw readFailure(errno, path: path, offset: offset) }
    }
    return try read(path, at: offset, count: count)
  }

  /// Reads whole blocks, as a descriptor for direct I/O demands. Nil if that fails, with `errno` set.
  func readDirectly(_ descriptor: Int32, at offset: UInt64, count: Int) -> [UInt8]? {
    let before: Int = Int(offset % DirectFile.blockBytes)
    let buffer: DiskBuffer = DiskBuffer(capacity: before + count)
    defer { withExtendedLifetime(buffer) {} }
    let got: Int = pread(descriptor, buffer.base, buffer.capacity, off_t(clamping: offset - UInt64(before)))
    guard got >= 0 else { return nil }
    return [UInt8](UnsafeRawBufferPointer(start: buffer.base + before, count: min(count, max(got - before, 0))))
  }

  func readFailure(_ number: Int32, path: String, offset: UInt64) -> PersistenceError {
    var error: PersistenceError = failure("pread", number, path: path, offset: offset)
    error.isBadSector = [EIO, EBADMSG, ENODATA, EUCLEAN].contains(number)
    return error
  }
}
