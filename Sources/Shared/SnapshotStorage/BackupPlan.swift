import Foundation
import Linux

/// The operator's settings for scheduled backups.
public struct BackupPlan: Sendable {
  /// The settings for uploading snapshots to a bucket.
  public struct Remote: Sendable {
    public let url: String
    /// Host and port, which `url` doesn't show.
    let server: String
    /// How many snapshots to keep in the bucket; nil means as many as are kept locally.
    let retention: Int?
    /// Reads the credentials and the key. It is called for each attempt, so that they can be replaced.
    public let open: @Sendable () throws -> SnapshotBucket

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
  /// Machine names and cluster ids can repeat: the empty cluster on a reinstalled machine has the same ones as the lost
  /// cluster, and must not delete that cluster's backups. So object names include a random id, which is stored with the
  /// data and is lost together with it.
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
