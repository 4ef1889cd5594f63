import Glibc
import Linux

/// Space and inodes that are set aside for a start on a full disk. Only a running node can make more room.
struct StartReserve {
  private static let files: Int = 128
  private static let fileBytes: Int = 64 << 10
  private static let bytes: Int64 = Int64(files * fileBytes)

  let dataDirectory: String

  private var path: String { dataDirectory + "/.martlet-reserve" }

  func releaseIfNeeded() {
    guard !hasRoom(times: 1), Disk.exists(path) else { return }
    try? Disk.removeTree(path)
    // A journaling file system reuses freed blocks only after its next commit.
    try? Disk.syncDirectory(dataDirectory)
  }

  /// Refills the reserve, unless the disk is low on space. After a failure, the next call continues.
  func replenish() {
    guard !Disk.exists("\(path)/\(Self.files)"), hasRoom(times: 16) else { return }
    mkdir(path, 0o700)
    for number in 1...Self.files {
      guard let file = try? Descriptor(opening: "\(path)/\(number)", O_WRONLY | O_CREAT),
        posix_fallocate(file.number, 0, Self.fileBytes) == 0
      else { return }
    }
  }

  /// Some file systems have no limit on inodes, and report none.
  private func hasRoom(times: Int64) -> Bool {
    guard let disk = Disk.capacity(of: dataDirectory) else { return false }
    return disk.available >= times * Self.bytes && (disk.files == 0 || disk.freeFiles >= times * Int64(Self.files))
  }
}
