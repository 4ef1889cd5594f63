import KubeAPI
import Primitives

/// A Job's failures since its last success, which delay its next pods.
///
/// The status has no field for them, and a drain or a clean-up tool removes failed pods at once. So each plan hands this
/// value to the next. A new leader starts from the finished pods that still exist.
public struct JobBackoff: Sendable, Equatable {
  private var failures: Int64 = 0
  private var lastFailure: Timestamp = .distantPast
  /// The uids of ended pods that are included, and still have the Job's finalizer.
  private var included: Set<String> = []

  /// Includes the ended pods that the previous call didn't get.
  mutating func include(_ ended: [PodView], now: Timestamp) {
    let new: [PodView] = ended.filter { !included.contains($0.uid) }
    included = Set(ended.map(\.uid))
    var failureTimes: [Timestamp] = new.filter { $0.phase != .succeeded }.map(JobPods.endTime)
    if let success = new.filter({ $0.phase == .succeeded }).map(JobPods.endTime).max() {
      failures = 0
      failureTimes.removeAll { $0 <= success }
    }
    failures += Int64(failureTimes.count)
    // A node's clock that is ahead must not prolong the wait.
    lastFailure = min(failureTimes.max() ?? lastFailure, now)
  }

  func secondsLeft(at now: Timestamp) -> Int64? { Self.secondsLeft(failures: failures, last: lastFailure, now: now) }

  /// The rest of the wait after so many failures in a row; nil if it is over.
  static func secondsLeft(failures: Int64, last: Timestamp, now: Timestamp) -> Int64? {
    guard failures > 0 else { return nil }
    let delay: Int64 = backoffDelay(
      first: JobPlan.firstBackoff, doublings: Int(failures - 1), last: JobPlan.lastBackoff)
    let left: Int64 = delay - now.since(last).components.seconds
    return left > 0 ? left : nil
  }
}
