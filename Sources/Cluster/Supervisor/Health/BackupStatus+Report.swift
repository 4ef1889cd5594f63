import KubeAPI
import KubeClient
import SnapshotStorage

extension BackupStatus {
  /// The backups' part of the cluster's verdict; null without a schedule.
  public static func report(of directory: String) -> Value {
    do {
      guard let status = try read(in: directory) else { return .null }
      return [
        "scheduled": true, "destination": Value(status.destination), "error": Value(status.error),
        "lastSuccess": status.lastSuccess.map { Value(Timestamp(secondsSinceEpoch: $0)) } ?? .null,
        "due": Value(Timestamp(secondsSinceEpoch: status.due)),
        "overdue": Value(status.isOverdue(at: Timestamp.wallClock().secondsSinceEpoch)),
        "archives": .array(ArchiveStatus.read(in: directory).map(\.report)),
      ]
    } catch {
      return ["scheduled": true, "error": Value("\(error)")]
    }
  }
}

extension ArchiveStatus {
  fileprivate var report: Value {
    func time(_ seconds: Int64) -> Value { Value(Timestamp(secondsSinceEpoch: seconds)) }
    let now: Int64 = Timestamp.wallClock().secondsSinceEpoch
    return [
      "destination": Value(destination), "summary": Value(summary(at: now)), "error": Value(error),
      "newestChange": newestChange.map(time) ?? .null, "overdue": Value(isOverdue(at: now)),
      "verified": verification?.restorable.map(time) ?? .null, "verification": Value(verificationSummary),
      "verificationError": Value(verification?.error), "unrestorable": Value(isUnrestorable),
      "gap": gap.map { ["from": time($0.from), "to": time($0.to)] } ?? .null,
    ]
  }
}
