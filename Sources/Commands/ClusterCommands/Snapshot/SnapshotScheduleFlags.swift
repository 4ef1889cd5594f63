import ArgumentParser
import Foundation
import KubeAPI
import KubeClient
import Linux
import Primitives

/// The flags of `martlet up` about scheduled snapshots, by k3s' names and with its defaults.
struct SnapshotScheduleFlags: ParsableArguments, Sendable {
  static let defaultCron = "0 */12 * * *"
  static let defaultRetention = 5

  @Option(help: ArgumentHelp("Cron schedule for snapshots, in local time; also '@every 6h'.", valueName: "cron"))
  var etcdSnapshotScheduleCron = Self.defaultCron

  @Option(help: ArgumentHelp("Number of scheduled snapshots to keep on this machine; 0 keeps all.", valueName: "count"))
  var etcdSnapshotRetention = Self.defaultRetention

  @Option(help: ArgumentHelp("The snapshot directory (default: DATA-DIR/snapshots).", valueName: "dir"))
  var etcdSnapshotDir: String?

  @Flag(help: "Disable scheduled snapshots.")
  var etcdDisableSnapshots = false

  func validate() throws {
    _ = try Self.schedule(etcdSnapshotScheduleCron, flag: "--etcd-snapshot-schedule-cron")
    guard etcdSnapshotRetention >= 0 else { throw ValidationError("--etcd-snapshot-retention must not be negative") }
  }

  /// The flags of the process that takes the snapshots; nil where none are wanted.
  var scheduleFlags: [String]? {
    guard !etcdDisableSnapshots else { return nil }
    return [
      "--cron=\(etcdSnapshotScheduleCron)", "--retention=\(etcdSnapshotRetention)",
    ] + ((etcdSnapshotDir?.nilIfEmpty).map { ["--dir=\(NodeFiles.absolute($0))"] } ?? [])
  }

  static func schedule(_ text: String, flag: String) throws -> CronSchedule {
    let schedule: CronSchedule
    do { schedule = try CronSchedule(text) } catch {
      throw ValidationError("\(flag) '\(text)' is not a schedule such as '\(defaultCron)' or '@every 6h': \(error)")
    }
    guard schedule.next(after: Timestamp.now, offset: { _ in 0 }) != nil else {
      throw ValidationError("\(flag) '\(text)' never matches any date")
    }
    return schedule
  }
}
