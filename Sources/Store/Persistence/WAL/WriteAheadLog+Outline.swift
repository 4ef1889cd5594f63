import Primitives
import Raft

// Recovery that doesn't hold the whole log in memory.

extension WriteAheadLog {
  /// Like ``recover(directory:identity:snapshotIndex:snapshotTerm:fileSystem:settings:)``, but passes each entry
  /// through `outline`, which may drop the entry's payload. `read` can load a dropped payload later.
  public static func recover(
    directory: String, identity: LogIdentity, snapshotIndex: LogIndex, snapshotTerm: Term, fileSystem: some FileSystem,
    settings: LogSettings, outline: @escaping (Entry) -> Entry
  ) throws(PersistenceError) -> (log: WriteAheadLog, recovered: RecoveredLog) {
    var recovery = LogRecovery(
      directory: directory, identity: identity, settings: settings, snapshotIndex: snapshotIndex)
    recovery.outline = outline
    return try recover(&recovery, snapshotTerm, fileSystem)
  }

  /// Reads entries from `from` on, at most through `through`, up to about `maxBytes` but at least one. Blocks.
  public mutating func read(
    from: LogIndex, through: LogIndex, maxBytes: Int, on fileSystem: some FileSystem
  ) throws(PersistenceError) -> [Entry] {
    let read = try readJob(from: from, through: through, maxBytes: maxBytes)
    let entries = try entries(of: read, from: read.job.perform(on: fileSystem))
    guard !entries.isEmpty else { throw PersistenceError(.corrupt, "entry \(from) is missing", path: directory) }
    return entries
  }
}
