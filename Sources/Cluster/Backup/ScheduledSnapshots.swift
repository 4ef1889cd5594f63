import Foundation
import KubeAPI
import KubeClient
import Linux
import Logging

/// Takes a snapshot at each time of a schedule, until it is cancelled.
public struct ScheduledSnapshots: Sendable {
  public let schedule: CronSchedule
  public let saver: SnapshotSaver
  public let retention: SnapshotRetention
  public let folder: String
  public let log: Logger

  public init(schedule: CronSchedule, saver: SnapshotSaver, retention: SnapshotRetention, folder: String, log: Logger) {
    self.schedule = schedule
    self.saver = saver
    self.retention = retention
    self.folder = folder
    self.log = log
  }

  /// When a snapshot that failed is tried again, unless the schedule comes first.
  private static let retryPause = Duration.seconds(60)
  /// How often the clock is read, which may be set.
  private static let longestSleep = Duration.seconds(10)

  public func run() async {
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
