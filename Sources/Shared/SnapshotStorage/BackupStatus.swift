import Foundation
import Linux
import Primitives
import Prometheus

/// How a machine's scheduled backups are doing.
public struct BackupStatus: BackupProgress {
  public static let fileName: String = "backup-status.json"
  /// The range of the grace period in seconds. A backup is overdue after one interval of the schedule, clamped to this
  /// range.
  private static let grace: ClosedRange<Int64> = 5...3600

  public var destination: String
  /// The bucket's server; nil for a folder.
  var server: String?
  /// When the next outstanding backup was, or will be, due.
  public private(set) var due: Int64 = 0
  public private(set) var overdueAfter: Int64 = 0
  /// The time of the newest local snapshot.
  var lastSaved: Int64?
  /// The time of the newest snapshot that has reached the destination.
  public private(set) var lastSuccess: Int64?
  public private(set) var error: String?
  private var failures: Int = 0

  init(destination: String, due: Int64, _ schedule: SnapshotSchedule) {
    self.destination = destination
    expect(at: due, schedule)
  }

  public var times: [Int64?] { [due, lastSaved, lastSuccess] }

  mutating func expect(at time: Int64, _ schedule: SnapshotSchedule) {
    due = time
    let next: Int64 = schedule.next(after: time)
    overdueAfter = time + min(max(schedule.next(after: next) - next, Self.grace.lowerBound), Self.grace.upperBound)
  }

  /// The time of the local snapshot that still has to be uploaded; nil if there is none or a newer one is due.
  ///
  /// A new snapshot for each retry would push all older ones out of the local folder while the bucket is down.
  func unsent(at now: Int64, _ schedule: SnapshotSchedule) -> Int64? {
    lastSaved.flatMap { $0 >= due && $0 <= now && now < schedule.next(after: $0) ? $0 : nil }
  }

  mutating func succeeded(at now: Int64, _ schedule: SnapshotSchedule) {
    (lastSuccess, error) = (lastSaved, nil)
    expect(at: schedule.next(after: now), schedule)
  }

  mutating func failed(_ reason: String) {
    error = reason
    failures &+= 1
  }

  // MARK: The file

  /// Nil where no backups are scheduled.
  public static func read(in directory: String) throws -> BackupStatus? {
    guard let text = try SecretFiles(directory: directory).read(fileName) else { return nil }
    guard let status = BackupStatus(file: Data(text.utf8)) else {
      throw StartFailure("\(directory)/\(fileName) is damaged; the next start or backup writes it again")
    }
    return status
  }

  func write(in directory: String) throws {
    try SecretFiles(directory: directory).write(Self.fileName, bytes: file())
  }

  /// Removes the status file. Called when starting without a schedule, since no backup is due then.
  public static func remove(in directory: String) { unlink("\(directory)/\(fileName)") }

  public static func addMetrics(of directory: String, to page: inout PrometheusText) {
    guard let status = try? read(in: directory) else { return }
    let metrics: ProgressMetrics<Self> = ProgressMetrics(prefix: "martlet_backup_", reports: [("", status)])
    metrics.add("last_success_timestamp_seconds", "When the last good backup was taken.", to: &page) {
      $0.lastSuccess ?? 0
    }
    metrics.add("failures_total", type: "counter", "Failed attempts at a scheduled backup.", to: &page) {
      Int64($0.failures)
    }
    metrics.addHealth(
      failing: "Whether the last attempt failed.", overdue: "Whether a scheduled backup is overdue.",
      at: SnapshotSchedule.now, to: &page)
  }
}
