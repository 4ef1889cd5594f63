import APIServer
import ArgumentParser
import Foundation
import KubeAPI
import KubeClient
import Logging
import NodeAgent

/// `martlet snapshot schedule`: the part of a control-plane machine that takes its snapshots.
struct SnapshotScheduleCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "schedule", abstract: "Save snapshots on a schedule, and remove old ones. 'martlet up' runs this.",
    shouldDisplay: false)

  @OptionGroup var place: SnapshotPlace

  @Option(help: "URLs of the store, separated by commas (default: this machine's members).")
  var endpoints: String?

  @Option(help: "Cron schedule for snapshots, in local time.")
  var cron = SnapshotScheduleFlags.defaultCron

  @Option(help: "Number of snapshots to keep; 0 keeps all.")
  var retention = SnapshotScheduleFlags.defaultRetention

  @Option(help: "Machine name used in snapshot file names (default: the host name).")
  var nodeName: String?

  @OptionGroup var logFormat: LogFormatOption

  func run() async throws {
    guard retention >= 0 else { throw UsageFailure("--retention must not be negative") }
    let saver = try place.saver(endpoints: endpoints, machine: nodeName)
    let snapshots = ScheduledSnapshots(
      schedule: try SnapshotScheduleFlags.schedule(cron, flag: "--cron"), saver: saver,
      retention: SnapshotRetention(machine: saver.machine, count: retention),
      folder: place.dir.map(NodeFiles.absolute) ?? place.usualFolder,
      log: Logger(label: "snapshot", factory: LogLines.standardError.handler))
    if let dir = place.dir {
      // A folder that can't be written is said now, not in twelve hours.
      try StagingFolder(in: NodeFiles.absolute(dir)).remove()
      try SecretFiles(directory: saver.dataDirectory).write(SnapshotPlace.noteName, snapshots.folder)
    } else {
      unlink("\(saver.dataDirectory)/\(SnapshotPlace.noteName)")
    }
    TerminationSignal.install()
    snapshots.log.info(
      "saving snapshots to {folder} at '{cron}'; keeping {retention}",
      metadata: ["folder": "\(snapshots.folder)", "cron": "\(cron)", "retention": "\(retention)"])
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await TerminationSignal.wait() }
      group.addTask { await snapshots.run() }
      await group.next()
      group.cancelAll()
    }
  }
}

/// Takes a snapshot at each time of a schedule, until it is cancelled.
private struct ScheduledSnapshots: Sendable {
  let schedule: CronSchedule
  let saver: SnapshotSaver
  let retention: SnapshotRetention
  let folder: String
  let log: Logger

  /// When a snapshot that failed is tried again, unless the schedule comes first.
  private static let retryPause = Duration.seconds(60)
  /// How often the clock is read, which may be set.
  private static let longestSleep = Duration.seconds(10)

  func run() async {
    var due = next()
    while !Task.isCancelled {
      let left = due.since(Timestamp.now)
      if left > .zero {
        try? await Task.sleep(for: min(left, Self.longestSleep))
        // Earlier only where the clock went back.
        due = min(due, next())
        continue
      }
      do {
        try await save()
        due = next()
      } catch {
        if !Task.isCancelled { log.error("{error}", metadata: ["msg": "cannot save a snapshot", "error": "\(error)"]) }
        due = min(next(), Timestamp.now.adding(Self.retryPause))
      }
    }
  }

  /// `@every` counts from 1970, so that restarts don't put a snapshot off for ever.
  private func next() -> Timestamp {
    let now = Timestamp.now
    let next = schedule.next(after: now, since: Timestamp(secondsSinceEpoch: 0)) { time in
      Int64(TimeZone.current.secondsFromGMT(for: Date(timeIntervalSince1970: Double(time.secondsSinceEpoch))))
    }
    return next ?? now.adding(.seconds(5 * 365 * 86_400))
  }

  private func save() async throws {
    let name = retention.name(at: Timestamp.now.secondsSinceEpoch)
    // Without a quorum, copies of one old state would push out the snapshots from before the trouble.
    let manifest = try await saver.save(to: "\(folder)/\(name)", needsQuorum: true)
    log.info(
      "saved {folder}/{name} at revision {revision}",
      metadata: ["folder": "\(folder)", "name": "\(name)", "revision": "\(manifest.revision)"])
    let names = (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []
    for old in retention.expired(among: names, new: name, isSound: isSound) {
      if unlink("\(folder)/\(old)") == 0 {
        log.info("removed {folder}/{name}", metadata: ["folder": "\(folder)", "name": "\(old)"])
      } else {
        log.error(
          "cannot remove {folder}/{name}: {error}",
          metadata: ["folder": "\(folder)", "name": "\(old)", "error": "\(errorText(errno))"])
      }
    }
  }

  private func isSound(_ name: String) -> Bool {
    do { try SnapshotArchive(path: "\(folder)/\(name)").verify() } catch {
      log.warning("{error}", metadata: ["msg": "a snapshot is damaged", "error": "\(error)"])
      return false
    }
    return true
  }
}
