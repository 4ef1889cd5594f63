import Glibc
import Persistence
import Primitives

/// Distinguishes the files that a member wrote from a copy of them.
///
/// By its bytes, a segment that was copied before the high-water mark equals one whose last writes the disk has lost.
/// But no tool copies a file's inode and change time, so each start records checksums of some in the file `fingerprint`.
struct LogFingerprint {
  enum Origin {
    case original
    case copy
    /// There is no record, as after an earlier release. Or only change times differ, which both `chown` and a restore
    /// into the existing files bring about.
    case unknown
  }

  private static let name: String = "fingerprint"
  private static let size: Int = 12
  /// `FS_IOC_GETVERSION`, which reads the number that distinguishes the uses of an inode.
  private static let getGeneration: UInt = 0x8008_7601

  /// The log's folder.
  let directory: String

  /// Checksums of the inodes, of the change times, and of these two.
  private var current: [UInt8]? {
    let file: Int32 = open("\(directory)/LOCK", O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return nil }
    defer { close(file) }
    var (lock, mark, generation): (stat, stat, Int) = (stat(), stat(), 0)
    guard fstat(file, &lock) == 0, stat(WriteAheadLog.highWaterMarkPath(in: directory), &mark) == 0 else { return nil }
    // Not every file system has generations.
    _ = ioctl(file, Self.getGeneration, &generation)
    // A write sets both times. They differ after a tool has restored the mark in place, with its old time.
    let isWritten: Bool = (mark.st_ctim.tv_sec, mark.st_ctim.tv_nsec) == (mark.st_mtim.tv_sec, mark.st_mtim.tv_nsec)
    var bytes: [UInt8] = []
    for facts in [
      "\(mark.st_ino) \(lock.st_ino) \(generation) \(lock.st_mtim.tv_sec) \(lock.st_mtim.tv_nsec)",
      "\(lock.st_ctim.tv_sec) \(lock.st_ctim.tv_nsec) \(isWritten)",
    ] {
      bytes.append(littleEndian: CRC32C.checksum(Array(facts.utf8)))
    }
    return Self.sealed(bytes)
  }

  private static func sealed(_ checksums: [UInt8]) -> [UInt8] {
    var bytes: [UInt8] = checksums
    bytes.append(littleEndian: CRC32C.checksum(checksums))
    return bytes
  }

  var origin: Origin {
    guard let current, let stored = try? LinuxFileSystem().read("\(directory)/\(Self.name)", at: 0, count: Self.size),
      stored == Self.sealed(Array(stored.prefix(Self.size - 4)))
    else { return .unknown }
    if stored == current { return .original }
    return stored.prefix(4) == current.prefix(4) ? .unknown : .copy
  }

  /// Call this once the log is open. A full disk must not keep the member from starting, so errors are dropped.
  func record() {
    guard let current, origin != .original else { return }
    // An outdated record would make these files pass for a copy.
    try? LinuxFileSystem().perform([.remove(path: "\(directory)/\(Self.name)")])
    try? LinuxFileSystem().replace(Self.name, in: directory, with: current)
  }
}
