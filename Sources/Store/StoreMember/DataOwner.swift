import Diagnostics
import Foundation
import Glibc
import Linux
import Persistence
import Primitives
import Replica

/// The user who owns a member's files. What root writes into the data directory goes to that user, or the member could
/// not open it.
///
/// Root keeps its own identity meanwhile, because the owner may have no way to a backup, a key, or a container's volume.
public struct DataOwner: Sendable {
  /// What a command may leave to root if it is killed, and must give back when it runs again.
  private static let ownNames: Set<String> = [
    "wal", "snap", "values", "LOCK", WriteAheadLog.highWaterMarkName, "rebuilding", "has-run", "history", "salvaged",
    "unfinished-repair", "repairing", "members", "fingerprint", "force-flag", "pending-bump",
  ]
  /// Deeper than the member's own folders go.
  private static let deepestFolder: Int = 4

  private let directory: String
  private let user: uid_t
  private let group: gid_t
  /// The data directory and the folders above it, as far as they didn't exist.
  private let missingFolders: [String]
  /// What root already had in the data directory and in the log's folder. It may be the operator's own.
  private let foreignNames: Set<String>

  /// Call this before the first write. Nil unless root runs this process, and another user owns the files.
  ///
  /// - Parameter mayBeNew: whether a directory without a member counts. It goes to its owner, or if it doesn't exist, to
  ///   the owner of the folder above it.
  public init?(of directory: String, mayBeNew: Bool = false) {
    guard geteuid() == 0 else { return nil }
    var facts: stat = stat()
    var missing: [String] = []
    if stat("\(directory)/snap", &facts) != 0 {
      guard mayBeNew else { return nil }
      var folder: URL = URL(fileURLWithPath: directory).standardizedFileURL
      while stat(folder.path, &facts) != 0 {
        guard errno == ENOENT, folder.path != "/" else { return nil }
        missing.append(folder.path)
        folder.deleteLastPathComponent()
      }
    }
    guard facts.st_uid != 0 else { return nil }
    self.directory = directory
    user = facts.st_uid
    group = facts.st_gid
    missingFolders = missing
    let folders: [String] = [directory, try? StoreLogPlace.directory(of: directory)].compactMap { $0 }
    foreignNames = Set(folders.flatMap(Self.namesOfRoot).filter { !Self.isOwn($0) } + ["lost+found"])
  }

  private static func namesOfRoot(in folder: String) -> [String] {
    Disk.names(in: folder).filter { name in
      var facts: stat = stat()
      return lstat("\(folder)/\(name)", &facts) != 0 || facts.st_uid == 0
    }
  }

  private static func isOwn(_ name: String) -> Bool {
    ownNames.contains(name) || name.hasSuffix(".wal") || DamagedFiles.isFolder(name)
  }

  /// Gives the owner what root has written. Call this after a failure too. Reports its own failure, with the remedy.
  public func giveBack() {
    do {
      guard Disk.exists("\(directory)/snap") else { return }
      for folder in missingFolders.dropFirst() { try take(try Descriptor(opening: folder, O_RDONLY | O_DIRECTORY)) }
      try giveBack(folder: directory, isOwn: !missingFolders.isEmpty)
      // The owner can rewrite the note that names this folder, so it must prove to be a log.
      let log: String = try StoreLogPlace.directory(of: directory)
      if try Disk.list(log).contains(where: { $0.hasSuffix(".wal") }) { try giveBack(folder: log, isOwn: true) }
    } catch {
      printError(
        "martlet: cannot give the files to their owner: \(error). Run 'chown -R \(user):\(group) \(directory)'")
    }
  }

  private func giveBack(folder path: String, isOwn: Bool) throws(SystemError) {
    let folder: Descriptor = try Descriptor(opening: path, O_RDONLY | O_DIRECTORY)
    if isOwn { try take(folder) }
    for name in try Disk.list(path) where !foreignNames.contains(name) {
      try giveBack(Array(name.utf8CString), in: folder, depth: 0)
    }
  }

  /// Follows no link: the owner must not be able to lead root to other files.
  private func giveBack(_ name: [CChar], in folder: borrowing Descriptor, depth: Int) throws(SystemError) {
    let number: Int32 = openat(folder.number, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC)
    // ENXIO is a socket.
    if number < 0, [ELOOP, ENOENT, ENXIO].contains(errno) { return }
    let entry: Descriptor = Descriptor(owning: try SystemError.check(number, "open", directory))
    guard try take(entry), depth < Self.deepestFolder else { return }
    for child in try Disk.rawNames(of: ".", in: entry.number, directory) {
      try giveBack(child, in: entry, depth: depth + 1)
    }
  }

  /// Changes the owner of a folder or a file, if that is root.
  ///
  /// - Returns: whether it is a folder.
  @discardableResult
  private func take(_ entry: borrowing Descriptor) throws(SystemError) -> Bool {
    var facts: stat = stat()
    guard fstat(entry.number, &facts) == 0 else { throw SystemError("stat", directory) }
    let isFolder: Bool = facts.st_mode & S_IFMT == S_IFDIR
    // A second name may lie outside of the directory.
    guard facts.st_uid == 0, isFolder || entry.isRegularFile && facts.st_nlink == 1 else { return isFolder }
    guard fchown(entry.number, user, group) == 0 else { throw SystemError("chown", directory) }
    return isFolder
  }
}
