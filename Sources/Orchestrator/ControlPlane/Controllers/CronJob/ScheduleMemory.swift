import KubeAPI

/// Notices that a CronJob's schedule was edited, since the new schedule's earlier times were never missed.
///
/// A nightly Job that is moved from 02:00 to 03:00 at noon has no run of 03:00 in its status, and must still wait for
/// the night. No field records the edit, so each plan hands this value to the next, and a new leader doesn't know of it.
struct ScheduleMemory: Equatable {
  /// The schedule and its time zone.
  private let timing: [Value]
  private let lastScheduleTime: Value
  /// Times up to this moment don't run.
  private(set) var editTime: Timestamp?
  /// The time that the last plan waited for or tried to start; nil while the CronJob is suspended.
  var pendingTime: Timestamp?

  init(_ cron: AnyObjectView, after previous: ScheduleMemory?, now: Timestamp) {
    let spec: Value = cron.object["spec"]
    timing = [spec["schedule"], spec["timeZone"]]
    lastScheduleTime = cron.object["status"]["lastScheduleTime"]
    // The end of a suspension makes up for a missed time of whichever schedule holds then.
    guard let previous, previous.lastScheduleTime == lastScheduleTime, spec["suspend"] != true else { return }
    // An edit doesn't cancel a run that is overdue, such as one that `Forbid` delays.
    let isOverdue: Bool = previous.pendingTime.map { $0 <= now } ?? false
    editTime = timing == previous.timing || isOverdue ? previous.editTime : now
  }
}
