import Glibc
import Primitives

/// The few operations on files and directories that the agent needs, with one kind of error.
///
/// Blocking, and so never to be called from an event loop.
public enum Disk {
  /// The largest file that is read whole: state files, manifests and configurations are far smaller.
  public static let wholeFileBytes = 16 << 20

  /// False after any error too; see ``isPresent(_:)``.
  public static func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }

  public static func isSameFile(_ first: String, _ second: String) -> Bool {
    var (a, b) = (stat(), stat())
    return stat(first, &a) == 0 && stat(second, &b) == 0 && (a.st_dev, a.st_ino) == (b.st_dev, b.st_ino)
  }

  /// True as well if a path is missing.
  public static func isOneFileSystem(_ first: String, _ second: String) -> Bool {
    var (a, b) = (stat(), stat())
    return stat(first, &a) != 0 || stat(second, &b) != 0 || a.st_dev == b.st_dev
  }

  /// The path that a path leads to, without links; nil if there is none.
  public static func realPath(_ path: String) -> String? {
    guard let pointer = realpath(path, nil) else { return nil }
    defer { free(pointer) }
    return String(cString: pointer)
  }

  /// What a symbolic link names, whether or not it is there: that isn't asked of a file system that may not answer.
  public static func target(ofLink path: String) -> String? {
    var buffer = [UInt8](repeating: 0, count: 4_096)
    let count = readlink(path, &buffer, buffer.count)
    return count > 0 ? String(decoding: buffer[..<count], as: UTF8.self) : nil
  }

  public static func read(_ path: String, limit: Int = wholeFileBytes) throws(SystemError) -> [UInt8] {
    let file = try Descriptor(opening: path, O_RDONLY)
    var bytes: [UInt8] = []
    while true {
      let part: [UInt8]
      do { part = try file.read(upTo: 64 << 10) } catch { throw SystemError("read", path, number: error.number) }
      if part.isEmpty { return bytes }
      bytes += part
      if bytes.count > limit { throw SystemError("read", path, number: EFBIG) }
    }
  }

  /// Reads a file as text without surrounding white space; nil if it can't be read.
  public static func readLine(_ path: String) -> String? {
    guard let bytes = try? read(path, limit: 1 << 20) else { return nil }
    let text = String(decoding: bytes, as: UTF8.self)
    return text.trimmingSpace
  }

  /// Replaces a file in one step: readers see the old or the new content, never a part.
  ///
  /// - Parameter isDurable: whether content and name are on the disk when this returns. False only for files that
  ///   nobody reads after a reboot: a power loss may leave them empty.
  public static func write(
    _ bytes: [UInt8], to path: String, mode: mode_t = 0o600, isDurable: Bool = true
  ) throws(SystemError) {
    let temporary = path + ".new"
    unlink(temporary)
    do throws(SystemError) {
      let file = try Descriptor(
        opening: temporary, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, mode: mode)
      guard fchmod(file.number, mode) == 0 else { throw SystemError("chmod", temporary) }
      try file.writeAll(bytes)
      if isDurable, fdatasync(file.number) != 0 { throw SystemError("sync", temporary) }
    } catch {
      if error.number != EEXIST { unlink(temporary) }
      if isFull(error.number), holds(bytes, at: path, mode: mode) { return }
      throw SystemError(error.operation, temporary, number: error.number)
    }
    guard rename(temporary, path) == 0 else { throw SystemError("rename", path) }
    if isDurable { try syncName(of: path) }
  }

  /// Whether an error number says that a disk or a quota is exhausted.
  public static func isFull(_ number: Int32?) -> Bool { number == ENOSPC || number == EDQUOT }

  /// Whether a write would change nothing. A start rewrites many such files, and must succeed on a full disk.
  static func holds(_ bytes: [UInt8], at path: String, mode: mode_t) -> Bool {
    var info: stat = stat()
    return lstat(path, &info) == 0 && info.st_mode == S_IFREG | mode && (try? read(path)) == bytes
  }

  /// Makes the names in a directory outlive a power loss. Syncing a file does not sync its name.
  public static func syncDirectory(_ path: String) throws(SystemError) {
    let directory = try Descriptor(opening: path, O_RDONLY | O_DIRECTORY)
    // EINVAL: the file system has no such operation.
    guard fsync(directory.number) == 0 || errno == EINVAL else { throw SystemError("sync", path) }
  }

  /// Syncs the directory that contains `path`.
  public static func syncName(of path: String) throws(SystemError) {
    try syncDirectory(path.parentPath.map { $0 + "/" } ?? ".")
  }

  /// Takes all permissions from group and others, if others have any. A directory that is missing stays so.
  public static func closeToOthers(_ path: String) throws(SystemError) {
    var info = stat()
    guard try isPresent(path), stat(path, &info) != 0 || info.st_mode & 0o007 != 0 else { return }
    guard chmod(path, 0o700) == 0 else { throw SystemError("chmod", path) }
  }

  /// Checks the result of a `chown`, and returns whether the owner has changed.
  ///
  /// A process that isn't root, or whose user namespace lacks the ids, can never give a file away. That is no error.
  @discardableResult
  public static func checkChown(_ result: Int32, _ path: String = "") throws(SystemError) -> Bool {
    guard result == 0 || errno == EPERM || errno == EINVAL else { throw SystemError("chown", path) }
    return result == 0
  }

  /// Creates a directory and those above it; existing ones stay as they are.
  ///
  /// - Parameter isDurable: whether the new names are synced.
  public static func makeDirectories(_ path: String, mode: mode_t = 0o755, isDurable: Bool = false) throws(SystemError)
  {
    if mkdir(path, mode) != 0 {
      if errno == EEXIST { return }
      guard errno == ENOENT, let parent: String = path.parentPath, !parent.isEmpty else {
        throw SystemError("mkdir", path)
      }
      try makeDirectories(parent, mode: mode, isDurable: isDurable)
      guard mkdir(path, mode) == 0 || errno == EEXIST else { throw SystemError("mkdir", path) }
    }
    if isDurable { try syncName(of: path) }
  }

  /// The names in a directory, sorted; none if it can't be read.
  public static func names(in path: String) -> [String] { (try? list(path)) ?? [] }

  public enum Kind: Sendable { case directory, file, link, other }

  /// What a path names, links not followed; nil if nothing, or after any error.
  public static func kind(_ path: String) -> Kind? { try? kindIfPresent(path) }

  /// The type bits (`S_IFMT`) of what a path leads to, links followed; nil if nothing.
  public static func type(_ path: String) -> mode_t? {
    var info = stat()
    return stat(path, &info) == 0 ? info.st_mode & S_IFMT : nil
  }

  /// Removes a file or a whole tree. It never follows symbolic links and never enters a mount, not even
  /// a bind mount of the same file system: one that is still there stops it with EBUSY instead of being emptied.
  ///
  /// Containers leave what they like: names that are no text, and directories nested deeper than paths can tell.
  public static func removeTree(_ path: String) throws(SystemError) {
    try removeTree(Array(path.utf8CString), in: AT_FDCWD, path)
  }

  /// Removes in the same way what an open directory has under a name.
  ///
  /// - Parameters:
  ///   - name: with the zero at its end.
  ///   - path: for errors only.
  public static func removeTree(_ name: [CChar], in directory: Int32, _ path: String) throws(SystemError) {
    if unlinkat(directory, name, 0) == 0 || errno == ENOENT { return }
    guard errno == EISDIR || errno == EPERM else { throw SystemError("unlink", path) }
    if try removeIfEmpty(name, in: directory, path) { return }
    do {
      let number = openat(directory, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
      guard number >= 0 else { throw SystemError("open", path) }
      let root = Descriptor(owning: number)
      var info = stat()
      guard fstat(root.number, &info) == 0 else { throw SystemError("stat", path) }
      var hasMoved = true
      while hasMoved {
        hasMoved = false
        try empty(root.number, path, top: root.number, device: info.st_dev, depth: 0, &hasMoved)
      }
    }
    guard unlinkat(directory, name, AT_REMOVEDIR) == 0 || errno == ENOENT else { throw SystemError("rmdir", path) }
  }

  /// The kernel refuses a mount point before it asks the mounted file system, which may never answer.
  private static func removeIfEmpty(_ name: [CChar], in directory: Int32, _ path: String) throws(SystemError) -> Bool {
    if unlinkat(directory, name, AT_REMOVEDIR) == 0 { return true }
    guard errno != EBUSY else { throw SystemError("remove in", path) }
    return false
  }

  /// Each level holds a descriptor. What lies deeper is moved to the top, where its turn comes again.
  private static let deepestLevel = 100

  /// - Parameters:
  ///   - path: for errors only.
  ///   - hasMoved: set if something was moved to the top.
  private static func empty(
    _ directory: Int32, _ path: String, top: Int32, device: dev_t, depth: Int, _ hasMoved: inout Bool
  ) throws(SystemError) {
    for name in try rawNames(of: ".", in: directory, path) {
      if unlinkat(directory, name, 0) == 0 || errno == ENOENT { continue }
      guard errno == EISDIR || errno == EPERM else { throw SystemError("unlink in", path) }
      if try removeIfEmpty(name, in: directory, path) { continue }
      let number = openat(directory, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
      guard number >= 0 else { throw SystemError("open in", path) }
      let inner = Descriptor(owning: number)
      var info = stat()
      guard fstat(inner.number, &info) == 0 else { throw SystemError("stat in", path) }
      guard info.st_dev == device else { throw SystemError("remove in", path, number: EBUSY) }
      if depth >= deepestLevel {
        guard renameat(directory, name, top, "..\(info.st_ino)") == 0 else { throw SystemError("move in", path) }
        hasMoved = true
        continue
      }
      let text = name.withUnsafeBytes { String(decoding: $0.dropLast(), as: UTF8.self) }
      try empty(inner.number, "\(path)/\(text)", top: top, device: device, depth: depth + 1, &hasMoved)
      guard unlinkat(directory, name, AT_REMOVEDIR) == 0 || errno == ENOENT else {
        throw SystemError("rmdir in", path)
      }
    }
  }

  /// The names in a directory as the kernel has them, each with the zero at its end.
  public static func rawNames(of name: String, in directory: Int32, _ path: String) throws(SystemError) -> [[CChar]] {
    let number = openat(directory, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard number >= 0 else { throw SystemError("open", path) }
    guard let entries = fdopendir(number) else {
      close(number)
      throw SystemError("read", path)
    }
    defer { closedir(entries) }
    var names: [[CChar]] = []
    while true {
      // Only errno tells a failure from the directory's end.
      errno = 0
      guard let entry = readdir(entries) else { break }
      let name = withUnsafePointer(to: &entry.pointee.d_name) {
        $0.withMemoryRebound(to: CChar.self, capacity: 256) {
          Array(UnsafeBufferPointer(start: $0, count: Int(strlen($0)) + 1))
        }
      }
      if name != [46, 0], name != [46, 46, 0] { names.append(name) }
    }
    guard errno == 0 else { throw SystemError("read", path) }
    return names
  }

  /// What files occupy.
  public struct Size: Sendable, Equatable {
    public var bytes: Int64 = 0
    /// Directories count too.
    public var files: Int64 = 0

    public init() {}

    /// Adds a tree and returns its size.
    public mutating func add(_ path: String) -> Size {
      let size = Disk.size(of: path)
      bytes += size.bytes
      files += size.files
      return size
    }
  }

  /// Bytes that a file or a whole tree occupies.
  public static func usage(of path: String) -> Int64 { size(of: path).bytes }

  /// What a file or a whole tree occupies. Links aren't followed, and mounts in it are not touched.
  public static func size(of path: String) -> Size {
    var size = Size()
    var mounts: Set<String> = []
    if kind(path) == .directory, let real = realPath(path) {
      mounts = Set(MountTable.places(below: real).map { path + $0.dropFirst(real.count) })
    }
    measure(path, device: nil, mounts: mounts, depth: 0, &size)
    return size
  }

  private static func measure(_ path: String, device: dev_t?, mounts: Set<String>, depth: Int, _ size: inout Size) {
    if mounts.contains(path) { return }
    var info = stat()
    guard lstat(path, &info) == 0, device ?? info.st_dev == info.st_dev, depth < 2_000 else { return }
    // The unit is the same for all file systems: stat(2).
    size.bytes += Int64(info.st_blocks) * 512
    size.files += 1
    guard info.st_mode & S_IFMT == S_IFDIR else { return }
    for name in names(in: path) {
      measure(path + "/" + name, device: info.st_dev, mounts: mounts, depth: depth + 1, &size)
    }
  }

  /// Bytes in all and available on the file system of `path`, and files (inodes) it can hold, and can still take.
  public static func capacity(of path: String) -> (total: Int64, available: Int64, files: Int64, freeFiles: Int64)? {
    var info = statvfs()
    guard statvfs(path, &info) == 0 else { return nil }
    let unit = UInt64(info.f_frsize)
    return (
      Int64(clamping: UInt64(info.f_blocks).multipliedReportingOverflow(by: unit).partialValue),
      Int64(clamping: UInt64(info.f_bavail).multipliedReportingOverflow(by: unit).partialValue),
      Int64(clamping: UInt64(info.f_files)), Int64(clamping: UInt64(info.f_ffree))
    )
  }
}

extension String {
  /// Without white space at both ends.
  public var trimmingSpace: String {
    var text = Substring(self)
    while let first = text.first, first.isWhitespace { text.removeFirst() }
    while let last = text.last, last.isWhitespace { text.removeLast() }
    return String(text)
  }

  /// With control characters written as `\x0a`, for files in which a line feed would begin another entry.
  public var escapingControls: String {
    unicodeScalars.map { scalar -> String in
      guard scalar.value < 0x20 || scalar.value == 0x7F else { return String(scalar) }
      return (scalar.value < 0x10 ? "\\x0" : "\\x") + String(scalar.value, radix: 16)
    }.joined()
  }
}
