import Persistence
import Replica

#if canImport(Glibc)
  import Glibc
#endif

/// The files of a member that is being repaired, put aside where they lie: the data directory and the log's folder may
/// be mount points, which can't be renamed.
///
///     m1.martlet/damaged-0/snap
///     m1.martlet/wal/damaged-0/0000000000000001.wal
///
/// As long as they may have to go back, a note in the data directory says where they are. So whatever cuts a repair
/// short, the next one begins by undoing it. The member doesn't start meanwhile, since it has run and has no log.
struct DamagedFiles {
  let data: String
  let log: String
  private let fileSystem = LinuxFileSystem()

  private var note: String { "\(data)/unfinished-repair" }

  /// - Returns: the folders in which the files are then.
  /// - Throws: `locked` where a member runs; after any error, ``putBack()`` restores what was.
  func putAside() throws(PersistenceError) -> [String] {
    try fileSystem.perform([.createDirectory(path: log), .lockDirectory(path: log)])
    defer { unlock() }
    let names = try fileSystem.list(log)
    let taken = Set(names + (try fileSystem.list(data)))
    var number = 0
    while taken.contains("damaged-\(number)") { number += 1 }
    let name = "damaged-\(number)"
    try fileSystem.perform([
      .createDirectory(path: "\(log)/\(name)"), .createDirectory(path: "\(data)/\(name)"),
      // One that last ran under an older release doesn't have it yet; what is in it stays.
      .write(path: RecoveredReplica.note(in: data), offset: 0, bytes: .array([])),
      .write(path: note, offset: 0, bytes: .array(Array(name.utf8))), .syncData(path: note),
      .syncDirectory(path: data),
    ])
    for file in names where file.hasSuffix(".wal") { try move(file, from: log, to: "\(log)/\(name)") }
    try move("snap", from: data, to: "\(data)/\(name)")
    try sync(name)
    return ["\(log)/\(name)", "\(data)/\(name)"]
  }

  /// Puts the files back that this repair, or one that was cut short, has put aside; does nothing if there are none.
  func putBack() throws(PersistenceError) {
    guard try fileSystem.size(note) != nil else { return }
    try fileSystem.perform([.lockDirectory(path: log)])
    defer { unlock() }
    let name = String(decoding: try fileSystem.read(note, at: 0, count: 100), as: UTF8.self)
    // Without a name the note was not finished, and no file has been moved.
    let folders = name.isEmpty ? [] : [log, data]
    for folder in folders {
      for file in try fileSystem.list("\(folder)/\(name)") {
        try move(file, from: "\(folder)/\(name)", to: folder)
      }
    }
    if !name.isEmpty { try sync(name) }
    try fileSystem.perform([.remove(path: note), .syncDirectory(path: data)])
    for folder in folders { rmdir("\(folder)/\(name)") }
  }

  /// Leaves the files where they are for good, and lets a new member start in the old one's place.
  func keepAside() throws(PersistenceError) {
    try fileSystem.perform([
      .remove(path: RecoveredReplica.note(in: data)), .remove(path: note), .syncDirectory(path: data),
    ])
  }

  private func move(_ file: String, from: String, to: String) throws(PersistenceError) {
    // To rename replaces what is there.
    guard try fileSystem.size("\(to)/\(file)") == nil else {
      throw PersistenceError(
        .foreign,
        "cannot move a file back from \(from): the destination exists; if it belongs to a new member, remove \(note)",
        path: "\(to)/\(file)")
    }
    try fileSystem.perform([.rename(from: "\(from)/\(file)", to: "\(to)/\(file)")])
  }

  private func sync(_ name: String) throws(PersistenceError) {
    try fileSystem.perform([log, "\(log)/\(name)", data, "\(data)/\(name)"].map { .syncDirectory(path: $0) })
  }

  private func unlock() { try? fileSystem.perform([.unlockDirectory(path: log)]) }
}
