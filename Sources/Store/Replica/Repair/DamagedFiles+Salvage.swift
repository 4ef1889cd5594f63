import Persistence
import Primitives

// Going on with what a member's own files still hold: see `LogRemains`. The caller holds the lock.

extension DamagedFiles {
  /// What the log still holds behind the newest sound snapshot.
  ///
  /// - Parameter mayBeCopy: see `LogRemains.find`.
  public func remains(mayBeCopy: Bool) throws -> LogRemains {
    guard let owner else { throw ReplicaFailure("the files don't identify their member") }
    // The member may be missing entries that its log doesn't show.
    guard try ClusterPosition.read(.repairing, in: data, on: fileSystem) == nil else {
      throw ReplicaFailure("an earlier repair is unfinished")
    }
    // An empty folder may be a disk that isn't mounted.
    guard try list(log).contains(where: { $0.hasSuffix(".wal") || $0 == WriteAheadLog.highWaterMarkName }) else {
      throw ReplicaFailure("there is no log in \(log)")
    }
    var catalog: SnapshotCatalog = try SnapshotCatalog.open(
      directory: "\(data)/snap", clusterID: owner.cluster, fileSystem: fileSystem)
    guard let reader = try catalog.newest(fileSystem).reader else { throw ReplicaFailure("no snapshot can be used") }
    // Copying damages no snapshot, because snapshots never change under their final names.
    return try LogRemains.find(
      in: log, identity: LogIdentity(clusterID: owner.cluster, memberID: owner.member),
      behind: SnapshotContent.metadata(reader), mayBeCopy: mayBeCopy && catalog.damaged.isEmpty, on: fileSystem)
  }

  /// Replaces the log by its remains.
  ///
  /// - Returns: the folder that keeps the old segments.
  @discardableResult
  public func salvage(_ remains: LogRemains, isInDoubt: Bool = false, settings: LogSettings = LogSettings()) throws
    -> String
  {
    let kept: String = "\(log)/\(try freeName())"
    do { try remains.rebuild(isInDoubt: isInDoubt, settings: settings, on: fileSystem) } catch {
      try? finishSalvage()
      throw error
    }
    try finishSalvage()
    return kept
  }

  /// Completes a salvage whose new log is whole, and undoes any other.
  func finishSalvage() throws(PersistenceError) {
    func makeFolder() throws(PersistenceError) -> String {
      let name: String = try freeName()
      // Old folders are found and deleted by their names in the data directory.
      try fileSystem.perform([.createDirectory(path: "\(data)/\(name)"), .createDirectory(path: "\(log)/\(name)")])
      return "\(log)/\(name)"
    }
    try LogRemains.finishRebuilding(in: log, movingOldSegmentsTo: makeFolder, on: fileSystem)
  }
}
