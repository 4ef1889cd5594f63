import EtcdMove
import Glibc
import Linux
import Primitives

/// The data directory of an etcd that a member replaces.
///
/// The fence is not enough for good: a fenced etcd answers reads, and anybody can disarm the alarm. Removing the
/// directory is worse, since etcd would then start an empty cluster. So retiring leaves two files in it:
///
/// - `member`, in place of the folder. No etcd can open or create its data there.
/// - `proxy`. An etcd that finds both names exits before it binds a port, so its restarts don't disturb the member's.
public final class EtcdDataDirectory: Sendable {
  /// The directory's path as etcd sees it.
  public let path: String
  /// Stays usable when etcd's container is gone.
  private let directory: Descriptor
  private var openPath: String { "/proc/self/fd/\(directory.number)" }

  private static let retired: String = "member.retired"
  /// The database's path within the directory, before and after `retire()`.
  static let databases: [String] = ["/member/snap/db", "/\(retired)/snap/db"]
  private static let note: String = """
    Martlet has replaced this etcd. The files 'member' and 'proxy' keep etcd from starting, since its data in
    '\(retired)' is out of date. To go back to etcd, restore a snapshot of Martlet into a new data directory.

    """

  /// - Throws: if it is no data directory of etcd, or could not be retired.
  public init(_ given: String) throws {
    guard Self.databases.contains(where: { Disk.exists(given + $0) }) else {
      throw MoveFailure("\(given) is not a data directory of etcd: \(SystemError("open", "member/snap/db"))")
    }
    guard access(given, W_OK) == 0 else { throw SystemError("write to", given) }
    if Disk.exists("\(given)/member/snap") {
      if Disk.exists("\(given)/\(Self.retired)") {
        throw MoveFailure("\(given)/\(Self.retired) is left from an earlier move: move it elsewhere")
      }
      if MountTable.isMountPoint("\(given)/member") {
        throw MoveFailure("\(given)/member is a mount point, and can't be renamed")
      }
    }
    let opened = try Descriptor(opening: given, O_RDONLY | O_DIRECTORY)
    path = Disk.target(ofLink: "/proc/self/fd/\(opened.number)") ?? given
    directory = opened
  }

  /// Whether an etcd runs with it, and therefore holds the database's lock.
  public func isInUse() throws -> Bool {
    guard try Disk.isPresent(openPath + Self.databases[0]) else { return false }
    let database = try Descriptor(opening: openPath + Self.databases[0], O_RDONLY).release()
    defer { close(database) }
    return flock(database, LOCK_SH | LOCK_NB) != 0
  }

  /// Keeps etcd from ever starting here again, and deletes nothing. It completes an interrupted call.
  public func retire() throws {
    let member = "\(openPath)/member"
    do throws(SystemError) {
      // Only the names must outlive a power loss, and writes are paused meanwhile: one sync is enough.
      try Disk.write(Array(Self.note.utf8), to: "\(openPath)/proxy", mode: 0o644, isDurable: false)
      if try Disk.isPresent("\(member)/snap"), rename(member, "\(openPath)/\(Self.retired)") != 0 {
        throw SystemError("rename", "member")
      }
      try Disk.write(Array(Self.note.utf8), to: member, mode: 0o644, isDurable: false)
      try Disk.syncDirectory(openPath)
    } catch {
      throw MoveFailure("cannot retire \(path): \(error.operation): \(errorText(error.number))").caused(by: error)
    }
  }
}
