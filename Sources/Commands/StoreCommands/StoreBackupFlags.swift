import ArgumentParser
import EtcdTools
import Linux
import Primitives
import SnapshotStorage

/// The flags with which a member takes scheduled snapshots. They have the names of those of `martlet up`.
struct StoreBackupFlags: ParsableArguments, Sendable {
  @Option(help: .init("Cron schedule for backups (default: none; with --etcd-s3, twice a day).", valueName: "cron"))
  var etcdSnapshotScheduleCron: String?

  @Option(help: .init("Number of scheduled snapshots to keep locally; 0 keeps all (default: 5).", valueName: "count"))
  var etcdSnapshotRetention: Int?

  @Option(help: .init("Directory of the scheduled snapshots (default: DATA-DIR/snapshots).", valueName: "dir"))
  var etcdSnapshotDir: String?

  @Option(
    help: .init(
      "Number of scheduled snapshots to keep in the bucket (default: --etcd-snapshot-retention).", valueName: "count"))
  var etcdS3Retention: Int?

  @OptionGroup var s3: S3Flags

  /// Nil where no backups are wanted.
  func plan(member: String, dataDirectory: String) throws -> BackupPlan? {
    let remote: BackupPlan.Remote? = try s3.remote(retention: etcdS3Retention)
    guard remote != nil || etcdSnapshotScheduleCron != nil else {
      if etcdSnapshotDir == nil, etcdSnapshotRetention == nil { return nil }
      throw UsageFailure("the flags --etcd-snapshot-* need --etcd-snapshot-schedule-cron or --etcd-s3")
    }
    let count: Int = etcdSnapshotRetention ?? SnapshotSchedule.defaultRetention
    guard count >= 0 else { throw UsageFailure("--etcd-snapshot-retention must not be negative") }
    // A bad file is reported now, not at the next backup.
    _ = try s3.bucketForUploads()
    return BackupPlan(
      schedule: try SnapshotSchedule(
        etcdSnapshotScheduleCron ?? SnapshotSchedule.defaultCron, flag: "--etcd-snapshot-schedule-cron"),
      folder: NodeFiles.absolute(etcdSnapshotDir ?? dataDirectory + "/snapshots"),
      retention: SnapshotRetention(machine: member.replacing("/", with: "-"), count: count, suffix: ".db"),
      remote: remote)
  }
}
