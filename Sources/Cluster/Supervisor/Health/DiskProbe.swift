import Glibc
import Linux

/// Tries whether a disk still works. Each try writes nothing, and blocks for as long as the disk does.
///
/// A problem is the rest of a sentence about the disk.
enum DiskProbe {
  /// The kernel asks for write access before it looks for a file, and waits while the file system is frozen.
  static func problem(writingTo folder: String) -> String? {
    unlink(folder + "/.no-such-file") != 0 && [EROFS, EIO, ESTALE].contains(errno) ? problem("written") : nil
  }

  /// Linux's O_DIRECT makes the read reach the device. A file system without it refuses the flag.
  static func problem(reading path: String) -> String? {
    let file: Int32 = open(path, O_RDWR | O_CLOEXEC | __O_DIRECT)
    guard file >= 0 else { return [EROFS, EIO].contains(errno) ? problem("written") : nil }
    defer { close(file) }
    let block: UnsafeMutableRawPointer = .allocate(byteCount: 4_096, alignment: 4_096)
    defer { block.deallocate() }
    return read(file, block, 4_096) < 0 && errno == EIO ? problem("read") : nil
  }

  private static func problem(_ verb: String) -> String {
    "can't be \(verb): \(errorText(errno)); look for disk errors in 'dmesg'"
  }
}
