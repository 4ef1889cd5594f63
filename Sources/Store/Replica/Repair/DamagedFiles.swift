import Persistence
import Primitives

/// The files of a member that is being repaired. They are moved into subfolders, because the data directory and the
/// log's folder may be mount points, which can't be renamed.
///
///     m1.martlet/damaged-0/snap
///     m1.martlet/wal/damaged-0/0000000000000001.wal
///
/// While the files may still have to be moved back, a marker file in the data directory records where they are. So if a
/// repair is interrupted, the next repair or start begins by undoing it. Every method blocks.
public struct DamagedFiles: Sendable {
  /// Why files are put aside. The raw value begins the name of their folders.
  public enum Kind: String, Sendable {
    /// A majority has the files' data, so the member may delete them.
    case damaged = "damaged-"
    /// The majority contradicts the files, which may be the only copy of some writes. Only an operator deletes them.
    case diverged = "diverged-"

    public func isFolder(_ name: String) -> Bool {
      name.hasPrefix(rawValue) && UInt(name.dropFirst(rawValue.count)) != nil
    }
  }

  /// The free space that the small files and folders of a repair need.
  private static let workingBytes: UInt64 = 64 << 10

  public let data: String
  public let log: String
  let fileSystem: any FileSystem

  public init(data: String, log: String, fileSystem: any FileSystem) {
    (self.data, self.log, self.fileSystem) = (data, log, fileSystem)
  }

  private var note: String { "\(data)/unfinished-repair" }

  /// Each of the member's folders, paired with the folder that keeps its damaged files under `name`.
  private func folders(_ name: String) -> [(own: String, aside: String)] {
    [(log, "\(log)/\(name)"), ("\(data)/snap", "\(data)/\(name)/snap")]
  }

  public static func isFolder(_ name: String) -> Bool { Kind.damaged.isFolder(name) }

  /// The names of the data directory's folders of this kind.
  public func folderNames(of kind: Kind) -> [String] { names(in: data).filter(kind.isFolder) }

  /// The names in a folder; none if the folder doesn't exist.
  func list(_ folder: String) throws(PersistenceError) -> [String] {
    do { return try fileSystem.list(folder) } catch {
      guard error.code == .missing else { throw error }
      return []
    }
  }

  /// Like `list`, for clean-ups, which skip an unreadable folder.
  private func names(in folder: String) -> [String] { (try? list(folder)) ?? [] }

  private static func isData(_ name: String) -> Bool { name.hasSuffix(".wal") || name.hasSuffix(".snapshot") }

  /// The cluster and member that the files belong to, if any of the files records that.
  public var owner: ClusterIdentity? {
    guard let owner = try? WriteAheadLog.identity(in: log, fileSystem: fileSystem) else {
      return lastPosition?.identity
    }
    return ClusterIdentity(cluster: owner.clusterID, member: owner.memberID)
  }

  /// The last cluster position that the member saved.
  public var lastPosition: ClusterPosition? {
    (try? ClusterPosition.read(.repairing, in: data, on: fileSystem))
      ?? (try? ClusterPosition.read(.members, in: data, on: fileSystem))
  }

  /// The first folder name of this kind that is known to hold no files.
  public func freeName(_ kind: Kind = .damaged) throws(PersistenceError) -> String {
    let existing: [String] = try list(data) + list(log)
    var number: Int = 0
    while true {
      let name: String = kind.rawValue + String(number)
      let paths: [String] = folders(name).map(\.aside) + ["\(data)/\(name)"]
      if !existing.contains(name) || (try? paths.flatMap(list))?.allSatisfy({ $0 == "snap" }) == true { return name }
      number += 1
    }
  }

  /// Locks the files against members and other repairs. Hold the lock from before `putAside` until the repair ends.
  ///
  /// - Throws: `locked`.
  public func lock() throws(PersistenceError) {
    try fileSystem.perform([.createDirectory(path: log), .lockDirectory(path: log)])
  }

  public func unlock() { try? fileSystem.perform([.unlockDirectory(path: log)]) }

  /// - Returns: the folders that the files were moved to.
  /// - Throws: after any error, ``putBack()`` restores the original state.
  public func putAside(as kind: Kind = .damaged) throws(PersistenceError) -> [String] {
    let name: String = try freeName(kind)
    try fileSystem.perform(folders(name).map { .createDirectory(path: $0.aside) })
    try fileSystem.perform([
      // A member that last ran an older release has no `has-run` file yet. An existing file keeps its contents.
      .write(path: RecoveredReplica.note(in: data), offset: 0, bytes: .array([])),
      .write(path: note, offset: 0, bytes: .array(Array(name.utf8))), .syncData(path: note),
      .syncDirectory(path: data),
    ])
    for (own, aside) in folders(name) {
      for file in try fileSystem.list(own) where Self.isData(file) {
        try move(file, from: own, to: aside)
      }
    }
    try sync(name)
    return ["\(log)/\(name)", "\(data)/\(name)"]
  }

  /// Puts the files back that this repair, or one that was cut short, has put aside; does nothing if there are none.
  /// Also settles a salvage that was cut short. Takes the lock for that, and releases it.
  public func putBack() throws(PersistenceError) {
    if try !list(LogRemains.rebuildingFolder(in: log)).isEmpty {
      try lock()
      defer { unlock() }
      try finishSalvage()
    }
    guard try fileSystem.size(note) != nil else { return }
    unlock()
    try lock()
    defer { unlock() }
    let name = String(decoding: try fileSystem.read(note, at: 0, count: 100), as: UTF8.self)
    // Without a name the note was not finished, and no file has been moved.
    if Kind.damaged.isFolder(name) || Kind.diverged.isFolder(name) {
      for (own, aside) in folders(name) {
        try fileSystem.perform([.createDirectory(path: own), .createDirectory(path: aside)])
        for file in try fileSystem.list(aside) { try move(file, from: aside, to: own) }
      }
      try sync(name)
    }
    try fileSystem.perform([.remove(path: note), .syncDirectory(path: data)])
  }

  /// Leaves the files where they are for good, and lets a member start without them.
  ///
  /// - Parameter barrier: the position that the member must catch up to; nil if a new member replaces it.
  public func keepAside(until barrier: ClusterPosition?) throws(PersistenceError) {
    if let barrier {
      try barrier.write(.repairing, in: data, on: fileSystem)
      try HistoryFiles(in: data, on: fileSystem).endSalvage()
    } else {
      try ClusterPosition.remove(.repairing, in: data, on: fileSystem)
      try ClusterPosition.remove(.members, in: data, on: fileSystem)
      try HistoryFiles(in: data, on: fileSystem).removeAll()
    }
    for path in [RecoveredReplica.note(in: data), note] {
      try fileSystem.perform([.remove(path: path), .syncDirectory(path: data)])
    }
  }

  /// Lets a new member join from this data directory, whatever its flags say.
  public func prepareJoin(_ identity: ClusterIdentity, among members: [ClusterMember]) throws(PersistenceError) {
    var status: ReplicaStatus = ReplicaStatus()
    status.members = members
    try ClusterPosition(identity, status).write(.repairing, in: data, on: fileSystem)
  }

  // MARK: Making room

  /// The `damaged-N` folders in `root`, and everything in them, each folder after its contents.
  private func keptPaths(in root: String) -> [String] {
    names(in: root).filter(Self.isFolder).flatMap { name in
      ["\(root)/\(name)/snap", "\(root)/\(name)"].flatMap { folder in
        names(in: folder).map { "\(folder)/\($0)" }
      } + ["\(root)/\(name)"]
    }
  }

  /// Whether a disk has less free space than the damaged files on it take. The member needs about as much again.
  var areInTheWay: Bool {
    [data, log].contains { root in
      let sizes: [UInt64] = keptPaths(in: root).filter(Self.isData).compactMap { try? fileSystem.size($0) }
      return lacks(sizes.reduce(0, +), at: root)
    }
  }

  /// False for a file system that doesn't report its size.
  private func lacks(_ bytes: UInt64, at path: String) -> Bool {
    guard case .space(let available, let total)? = try? fileSystem.perform(.space(path: path)) else { return false }
    return total > 0 && available < bytes
  }

  /// Deletes the damaged files of all finished and current repairs, as far as that is possible.
  ///
  /// - Returns: the folders that held any.
  func deleteKeptFiles() -> [String] {
    var folders: [String] = []
    for root in [data, log] {
      let paths: [String] = keptPaths(in: root)
      folders += names(in: root).filter(Self.isFolder).map { "\(root)/\($0)" }
        .filter { folder in paths.contains { $0.hasPrefix(folder + "/") && Self.isData($0) } }
      for path in paths { try? fileSystem.perform([.remove(path: path)]) }
    }
    return folders
  }

  /// On a disk that is too full even to put files aside, deletes the member's snapshots and segments instead. Call it
  /// only with a barrier at hand. If it is interrupted, the next start finds no snapshot, and repairs the member again.
  ///
  /// - Returns: the folders whose files were deleted.
  public func deleteIfDiskIsFull() throws(PersistenceError) -> [String] {
    guard [data, log].contains(where: { lacks(Self.workingBytes, at: $0) }) else { return [] }
    let own: [String] = ["\(data)/snap", log]
    for folder in own {
      if folder == log { try ensureMark() }
      try fileSystem.perform(
        list(folder).filter(Self.isData).map { .remove(path: "\(folder)/\($0)") } + [.syncDirectory(path: folder)])
    }
    return own + deleteKeptFiles()
  }

  /// Without a mark, a folder without segments looks like a disk that isn't mounted, and no start would repair it.
  private func ensureMark() throws(PersistenceError) {
    let mark: String = WriteAheadLog.highWaterMarkPath(in: log)
    if try fileSystem.size(mark) == nil {
      do { try fileSystem.perform([.write(path: mark, offset: 0, bytes: .array([]))]) } catch {
        // A disk without a free inode has no room for a new file, so a segment becomes the mark.
        guard error.code == .diskFull, let name = try list(log).first(where: Self.isData) else { throw error }
        let segment: String = "\(log)/\(name)"
        try fileSystem.perform([
          .truncate(path: segment, size: 0), .syncData(path: segment), .rename(from: segment, to: mark),
        ])
      }
    }
    try fileSystem.perform([.syncDirectory(path: log)])
  }

  // MARK: Moving

  private func move(_ file: String, from: String, to: String) throws(PersistenceError) {
    // A rename would overwrite an existing file.
    guard try fileSystem.size("\(to)/\(file)") == nil else {
      throw PersistenceError(
        .foreign,
        "cannot move a file back from \(from): the destination exists; if it belongs to a new member, remove \(note)",
        path: "\(to)/\(file)")
    }
    try fileSystem.perform([.rename(from: "\(from)/\(file)", to: "\(to)/\(file)")])
  }

  private func sync(_ name: String) throws(PersistenceError) {
    let paths: [String] = folders(name).flatMap { [$0.aside, $0.own] } + ["\(data)/\(name)", data]
    try fileSystem.perform(paths.map { .syncDirectory(path: $0) })
  }
}
