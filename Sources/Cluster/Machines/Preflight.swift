import Linux
import Primitives
import Synchronization

#if canImport(Glibc)
  import Glibc
#endif

/// What must be true of the machine before a cluster starts; each failure is one clear sentence.
public enum Preflight {
  /// Free space below which a start is refused: three members' prepared log segments and some room.
  static let leastFreeBytes: UInt64 = 1 << 30

  /// Locks the data directory. The lock is released when this process exits.
  public static func lock(_ directory: String) throws {
    // Missing parents are not made: the data may belong on a disk that isn't mounted.
    let isNew: Bool = mkdir(directory, 0o755) == 0
    if !isNew && errno != EEXIST {
      throw StartFailure("cannot create \(directory): \(errorText(errno))")
    }
    do { try Disk.syncDirectory(directory + "/..") } catch {
      // The parent may be one that this user can't read.
      if isNew, error.number != EACCES { throw StartFailure("cannot create \(directory)", cause: error) }
    }
    if let owner = try tryLock(directory) {
      throw StartFailure(
        "a cluster is already running in \(directory) (pid \(owner)); stop it first, "
          + "or give this one another --data-dir and other ports")
    }
  }

  /// - Returns: nil if this process now holds the lock; otherwise the holder's pid, or 0 if the holder hasn't written
  ///   its pid yet.
  public static func tryLock(_ directory: String) throws -> pid_t? {
    try OwnFiles.noteForeign(in: directory)
    let path = "\(directory)/\(DataDirectory.lockFile)"
    // Mode 0600, because any user who can read the file can lock it and keep the cluster from starting.
    let file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw StartFailure("cannot open \(path): \(errorText(errno))") }
    if flock(file, LOCK_EX | LOCK_NB) != 0 {
      defer { close(file) }
      var bytes = [UInt8](repeating: 0, count: 32)
      let count = max(0, read(file, &bytes, bytes.count))
      return pid_t(String(decoding: bytes[..<count], as: UTF8.self).filter(\.isNumber)) ?? 0
    }
    fchmod(file, 0o600)
    ftruncate(file, 0)
    let text = "\(getpid())\n"
    _ = text.withCString { write(file, $0, strlen($0)) }
    // The descriptor stays open: closing it would give the lock up.
    heldLock.withLock { $0 = file }
    try RestoreSwap.resume(in: directory)
    return nil
  }

  private static let heldLock: Mutex<Int32?> = Mutex(nil)

  /// Releases the lock that this process took last.
  public static func unlock() {
    if let file = heldLock.withLock({ $0.take() }) { close(file) }
  }

  public static func checkSpace(_ directory: String) throws {
    var status = statvfs()
    guard statvfs(directory, &status) == 0 else { return }
    let free = UInt64(status.f_bavail) * UInt64(status.f_frsize)
    guard free >= leastFreeBytes else {
      throw StartFailure(
        "the disk of \(directory) is nearly full: \(free >> 20) MiB free, \(leastFreeBytes >> 20) MiB needed; "
          + "free some space or give another --data-dir")
    }
  }

  public static func checkPorts(store: [Int], api: [Int]) throws {
    for (ports, flag) in [(store.flatMap { [$0, $0 + 1] }, "--store-ports"), (api, "--api-port")] {
      if let port = ports.first(where: { !LoopbackSocket.isFree($0) }) {
        throw StartFailure("port \(port) is in use; choose another with \(flag)")
      }
    }
  }

  public static func checkTool(_ name: String, package: String) throws {
    let path = getenv("PATH").map { String(cString: $0) } ?? "/usr/bin:/bin"
    for folder in path.split(separator: ":") where access("\(folder)/\(name)", X_OK) == 0 { return }
    throw StartFailure(
      "'\(name)' is needed to run containers and is not installed: apt-get install \(package) "
        + "(or start without a node: --no-node)")
  }
}
