import Foundation
import Linux

/// What the operator has asked of scheduled backups.
public struct BackupPlan: Sendable {
  /// The copies in a bucket.
  public struct Remote: Sendable {
    let url: String
    /// Host and port, which `url` doesn't show.
    let server: String
    /// Nil for as many as are kept locally.
    let retention: Int?
    /// Reads the credentials and the key. It is called for each attempt, so that they can be replaced.
    let open: @Sendable () throws -> SnapshotBucket

    public init(url: String, server: String, retention: Int?, open: @escaping @Sendable () throws -> SnapshotBucket) {
      self.url = url
      self.server = server
      self.retention = retention
      self.open = open
    }
  }

  let schedule: SnapshotSchedule
  let folder: String
  let retention: SnapshotRetention
  let remote: Remote?

  public init(schedule: SnapshotSchedule, folder: String, retention: SnapshotRetention, remote: Remote?) {
    self.schedule = schedule
    self.folder = folder
    self.retention = retention
    self.remote = remote
  }

  var destination: String { remote?.url ?? folder }

  /// The objects that this machine makes in the bucket, and may delete.
  ///
  /// Machine names and cluster ids repeat: the empty cluster on a reinstalled machine has those of the lost one, whose
  /// backups it must not delete. So the names carry a random id, which is kept with the data and lost with it.
  func series(in bucket: SnapshotBucket, idDirectory: String) throws -> SnapshotRetention {
    let files: SecretFiles = SecretFiles(directory: idDirectory)
    var id: String = try files.read("backup-id") ?? ""
    if id.count != 12 || !id.allSatisfy(\.isHexDigit) {
      id = UUID().uuidString.suffix(12).lowercased()
      try files.write("backup-id", id)
    }
    var series: SnapshotRetention = SnapshotRetention(
      machine: "\(retention.machine)-\(id)", count: remote?.retention ?? retention.count,
      suffix: retention.suffix + bucket.suffix)
    // Plaintext snapshots must expire after the operator has turned encryption on.
    series.otherSuffix = retention.suffix + (bucket.suffix.isEmpty ? SnapshotBucket.encryptedSuffix : "")
    return series
  }
}
