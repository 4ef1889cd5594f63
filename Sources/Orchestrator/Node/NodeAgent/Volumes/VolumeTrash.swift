import Glibc
import Linux
import Primitives

/// The directories of a node's deleted local volumes. Every method blocks.
///
///     volumes/NAME                            in use
///     volumes/.trash/DELETED-EXPIRES-NAME     in the trash; the times are seconds since 1970
///     volumes/.deleted-ID                     being erased
///
/// Each step is one rename. So an interrupted erasure is finished later, and never mistaken for a volume; and of a
/// return and an erasure that race, one wins whole.
public struct VolumeTrash: Sendable {
  public struct Entry: Hashable, Sendable {
    public let volume: String
    public let deleted: Int64
    public let expires: Int64

    var name: String { "\(deleted)-\(expires)-\(volume)" }
  }

  /// No volume's name begins with a dot.
  private static let discardedPrefix: String = ".deleted-"

  /// Holds a directory for each volume.
  let directory: String

  public init(in directory: String) { self.directory = directory }

  private var folder: String { directory + "/.trash" }

  public func path(of entry: Entry) -> String { "\(folder)/\(entry.name)" }

  /// The file that names an entry's former claim.
  private func claimFile(of entry: Entry) -> String { "\(folder)/.\(entry.name)" }

  /// `NAMESPACE/NAME`; empty if the disk had no room to record it.
  public func claim(of entry: Entry) -> String { Disk.readLine(claimFile(of: entry)) ?? "" }

  /// Oldest first.
  public func entries() throws(SystemError) -> [Entry] {
    try Disk.list(folder).compactMap { name -> Entry? in
      let parts: [Substring] = name.split(separator: "-", maxSplits: 2)
      guard parts.count == 3, let deleted = UInt32(parts[0]), let expires = Int64(parts[1]), expires < 1 << 37 else {
        return nil
      }
      return Entry(volume: String(parts[2]), deleted: Int64(deleted), expires: expires)
    }.sorted { ($0.deleted, $0.volume) < ($1.deleted, $1.volume) }
  }

  /// The names of the volumes that are outside the trash.
  public func liveVolumes() throws(SystemError) -> [String] { try Disk.list(directory).filter { !$0.hasPrefix(".") } }

  /// Moves a volume's directory into the trash.
  func add(_ entry: Entry, of claim: String) throws(SystemError) {
    let source: String = "\(directory)/\(entry.volume)"
    try Disk.makeDirectories(folder, mode: 0o700, isDurable: true)
    guard rename(source, path(of: entry)) == 0 else { throw SystemError("rename", source) }
    try? Disk.write(Array(claim.utf8), to: claimFile(of: entry), isDurable: false)
    try Disk.syncDirectory(folder)
    try Disk.syncDirectory(directory)
  }

  /// Moves an entry back to its volume's path.
  ///
  /// - Returns: false if the entry is gone.
  func restore(_ entry: Entry) throws(SystemError) -> Bool {
    let target: String = "\(directory)/\(entry.volume)"
    guard rename(path(of: entry), target) == 0 else {
      guard errno == ENOENT else { throw SystemError("rename", path(of: entry)) }
      return false
    }
    unlink(claimFile(of: entry))
    // A power loss must not put a volume that is in use back into the trash.
    try Disk.syncDirectory(directory)
    try Disk.syncDirectory(folder)
    return true
  }

  /// Gives an entry up, and leaves its files to `eraseDiscarded`.
  public func discard(_ entry: Entry) throws(SystemError) {
    try discard(path(of: entry), as: entry.name)
    unlink(claimFile(of: entry))
  }

  func discard(_ path: String, as id: String) throws(SystemError) {
    let target: String = "\(directory)/\(Self.discardedPrefix)\(id)"
    if rename(path, target) == 0 { return try Disk.syncName(of: target) }
    // A full disk may have no room for the new name.
    if errno != ENOENT { try Disk.removeTree(path) }
  }

  public func eraseDiscarded() throws {
    // A directory that can't be removed must not block the removal of the others.
    let results: [Result<Void, any Error>] = Disk.names(in: directory).filter { $0.hasPrefix(Self.discardedPrefix) }
      .map { name in Result { try Disk.removeTree("\(directory)/\(name)") } }
    for result in results { try result.get() }
  }
}
