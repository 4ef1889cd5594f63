import ClusterPlan
import SnapshotStorage

extension Installation {
  /// Also works in the data directory of a standalone store.
  func backup() throws -> BackupFacts {
    let isScheduled: Bool = try Self.isPresent("\(directory)/\(BackupStatus.fileName)")
    return try BackupFacts(
      status: isScheduled ? BackupStatus.read(in: directory) : nil, isWorker: state.get()?.workerOf != nil,
      now: SnapshotSchedule.now, archives: ArchiveStatus.read(in: directory))
  }
}
