import KubeAPI
import KubeClient
import SnapshotStorage

extension BackupStatus {
  /// The backups' part of the cluster's verdict; null without a schedule.
  static func report(of directory: String) -> Value {
    do {
      guard let status = try read(in: directory) else { return .null }
      return [
        "scheduled": true, "destination": Value(status.destination), "error": Value(status.error),
        "lastSuccess": status.lastSuccess.map { Value(Timestamp(secondsSinceEpoch: $0)) } ?? .null,
        "due": Value(Timestamp(secondsSinceEpoch: status.due)),
        "overdue": Value(status.isOverdue(at: Timestamp.wallClock().secondsSinceEpoch)),
      ]
    } catch {
      return ["scheduled": true, "error": Value("\(error)")]
    }
  }
}
