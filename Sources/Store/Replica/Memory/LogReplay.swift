import Persistence
import Primitives
import Raft

/// The committed entries that a start left on disk, since they are too many for memory. `ReplicaCore.init` applies them.
struct LogReplay {
  let through: LogIndex
  let fileSystem: any FileSystem

  /// Recovers a log. If its entries total more than `keptBytes`, the payloads of committed client entries may be left
  /// on disk.
  ///
  /// - Returns: the recovered log, the total payload bytes of its entries, and the replay that is still needed, if any.
  static func recover(
    _ directory: String, _ identity: LogIdentity, behind snapshot: SnapshotFile, keptBytes: Int,
    _ fileSystem: some FileSystem, _ settings: LogSettings
  ) throws(PersistenceError) -> (wal: WriteAheadLog, log: RecoveredLog, bytes: UInt64, replay: LogReplay?) {
    var bytes = 0
    var (wal, log) = try WriteAheadLog.recover(
      directory: directory, identity: identity, snapshotIndex: snapshot.index, snapshotTerm: snapshot.term,
      fileSystem: fileSystem, settings: settings
    ) { entry in
      bytes += entry.payload.count
      // The member list is needed before anything is applied.
      guard bytes > keptBytes, entry.kind == .normal, entry.payload.first != ClusterCommand.marker else { return entry }
      var outline = entry
      outline.payload = []
      return outline
    }
    guard bytes > keptBytes, let first = log.entries.first?.index else {
      return (wal, log, log.entries.reduce(0) { $0 + UInt64($1.payload.count) }, nil)
    }
    // Reload the payloads of entries that aren't known to be committed, since Raft may still have to send or replace
    // them.
    var next = max(first, log.hardState.commit.next)
    while next <= log.lastIndex {
      for entry in try wal.read(from: next, through: log.lastIndex, maxBytes: keptBytes, on: fileSystem) {
        log.entries[Int(entry.index - first)] = entry
        next = entry.index.next
      }
    }
    return (wal, log, UInt64(bytes), LogReplay(through: log.hardState.commit, fileSystem: fileSystem))
  }
}
