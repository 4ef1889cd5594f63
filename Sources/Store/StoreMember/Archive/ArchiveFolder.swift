import Archive
import Diagnostics
import Foundation
import Linux
import Persistence
import Primitives

/// The files of one history in a directory. All of it blocks.
struct ArchiveFolder: Sendable {
  /// The folder in a snapshot directory or a bucket that holds a folder for each history.
  static let name: String = "archive"

  let path: String

  init(history: UInt64, in archive: String) { path = "\(archive)/\(ArchiveFile.folder(of: history))" }

  /// - Parameter start: if set, only the files that end at this entry or later.
  func list(from start: LogIndex? = nil) throws -> [ArchiveFile] {
    let fileSystem: LinuxFileSystem = LinuxFileSystem()
    let first: String = start.map(ArchiveFile.prefix) ?? ""
    return try fileSystem.list(path).filter { $0 >= first }.compactMap { name in
      try fileSystem.size("\(path)/\(name)").flatMap { ArchiveFile(name: name, bytes: $0) }
    }
  }

  func write(_ bytes: [UInt8], as file: ArchiveFile) throws {
    let fileSystem: LinuxFileSystem = LinuxFileSystem()
    // A writer has one temporary name, so a crash leaves nothing that stays.
    let temporary: String = "\(path)/.\(file.writer).tmp"
    do {
      try checkRoom(for: bytes.count)
      try fileSystem.perform([
        .remove(path: temporary), .writeUncached(path: temporary, offset: 0, bytes: .array(bytes)),
        .syncData(path: temporary),
      ])
      try adopt(temporary, as: file)
    } catch {
      unlink(temporary)
      throw error
    }
  }

  /// Moves a durable file of the same file system into the folder.
  func adopt(_ source: String, as file: ArchiveFile) throws {
    try LinuxFileSystem().perform([.rename(from: source, to: "\(path)/\(file.name)"), .syncDirectory(path: path)])
  }

  func remove(_ files: [ArchiveFile]) throws {
    let fileSystem: LinuxFileSystem = LinuxFileSystem()
    for file in files {
      if file.kind == .snapshot { fileSystem.removeGradually(["\(path)/\(file.name)"]) }
      try fileSystem.perform([.remove(path: "\(path)/\(file.name)")])
    }
  }

  // MARK: Disk space

  /// The end of a disk is left to others, the member's log among them.
  static func checkRoom(for bytes: Int, at path: String) throws {
    guard let space = Disk.capacity(of: path), space.total > 0 else { return }
    guard space.available - Int64(bytes) >= min(space.total / 20, 512 << 20) else {
      throw StartFailure("the disk of \(path) is nearly full: \(GoText.size(UInt64(space.available))) are free")
    }
  }

  func checkRoom(for bytes: Int) throws { try Self.checkRoom(for: bytes, at: path) }

  /// The bytes that the history may take on its disk: half of what others leave, or a quarter beside the store.
  ///
  /// - Returns: nil on a full disk. Whatever filled it may go again, so that is no reason to remove anything.
  func share(used: UInt64, beside directories: [String]) -> UInt64? {
    guard let space = Disk.capacity(of: path), space.total > 0, (try? checkRoom(for: 0)) != nil else { return nil }
    return (UInt64(space.available) + used) / (directories.contains { Disk.isOneFileSystem($0, path) } ? 4 : 2)
  }
}
