import ArgumentParser
import Backup
import Diagnostics
import EtcdTools
import Foundation
import Linux
import Logging
import Machines
import OrchestratorCommands
import Primitives
import SnapshotStorage

/// `martlet snapshot schedule`: the part of a control-plane machine that takes its snapshots.
struct SnapshotScheduleCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "schedule", abstract: "Save snapshots on a schedule, and remove old ones. 'martlet up' runs this.",
    shouldDisplay: false)

  @OptionGroup var place: SnapshotPlace

  @Option(help: "URLs of the store, separated by commas (default: this machine's members).")
  var endpoints: String?

  @Option(help: "Cron schedule for snapshots, in local time.")
  var cron = SnapshotSchedule.defaultCron

  @Option(help: "Number of snapshots to keep; 0 keeps all.")
  var retention = SnapshotSchedule.defaultRetention

  @Option(help: "Number of snapshots to keep in the bucket (default: --retention).")
  var s3Retention: Int?

  @Option(help: "Machine name used in snapshot file names (default: the host name).")
  var nodeName: String?

  @OptionGroup var logFormat: LogFormatOption

  func run() async throws {
    guard retention >= 0 else { throw UsageFailure("--retention must not be negative") }
    let saver = try place.saver(endpoints: endpoints, machine: nodeName)
    let folder: String = place.dir.map(NodeFiles.absolute) ?? place.usualFolder
    let plan: BackupPlan = try BackupPlan(
      schedule: SnapshotSchedule(cron, flag: "--cron"), folder: folder,
      retention: SnapshotRetention(machine: saver.machine, count: retention),
      remote: place.s3.remote(retention: s3Retention))
    if let dir = place.dir {
      // Report an unwritable folder now, not at the next snapshot in twelve hours.
      try StagingFolder(in: NodeFiles.absolute(dir)).remove()
      try SecretFiles(directory: saver.dataDirectory).write(DataDirectory.snapshotFolderFile, folder)
    } else {
      unlink("\(saver.dataDirectory)/\(DataDirectory.snapshotFolderFile)")
    }
    try place.noteBucket()
    TerminationSignal.install()
    let log: Logger = Logger(label: "snapshot", factory: LogLines.standardError.handler)
    let snapshots: ScheduledSnapshots = ScheduledSnapshots(
      plan, source: saver, log: log, report: BackupEvents(of: saver, log: log).record)
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await TerminationSignal.wait() }
      group.addTask { await snapshots.run() }
      await group.next()
      group.cancelAll()
    }
  }
}
