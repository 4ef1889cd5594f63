import Primitives
import SnapshotStorage

/// Decides when a member makes a `TrialRestore`: daily, after a change of keys, and sooner after a failure. Times are
/// seconds since 1970.
struct TrialSchedule {
  private static let period: Int64 = 86_400
  private static let longestRetry: Int64 = 3_600

  /// The pause after a start or a change of keys, in which a snapshot and the new keys reach the archive.
  private let delay: Int64
  private(set) var verification: ArchiveStatus.Verification?
  /// The history and keys that the member has now, and since when.
  private var current: (keys: String, since: Int64)?
  private var failures: Int = 0

  init(retention: Duration, earlier: ArchiveStatus.Verification?) {
    (delay, verification) = (min(60, retention.components.seconds / 2), earlier)
  }

  /// - Parameter keys: begins with the history and a space.
  mutating func isDue(keys: String, at now: Int64) -> Bool {
    if current?.keys != keys { (current, failures) = ((keys, now), 0) }
    // What was shown of another history says nothing about this one.
    if verification?.keys.split(separator: " ").first != keys.split(separator: " ").first { verification = nil }
    guard let current, abs(now - current.since) >= delay else { return false }
    guard let verification, verification.keys == keys else { return true }
    let pause: Int64 = verification.error == nil ? Self.period : min(delay << min(failures, 10), Self.longestRetry)
    return abs(now - verification.attempted) >= pause
  }

  mutating func ended(_ outcome: TrialRestore.Outcome, keys: String, at now: Int64) {
    var next: ArchiveStatus.Verification = verification ?? ArchiveStatus.Verification()
    (next.keys, next.attempted, next.isInconclusive) = (keys, now, false)
    switch outcome {
    case .restored(let report):
      (next.restorable, next.error) = (report.time.flatMap { try? CivilTime.parse($0).secondsSinceEpoch }, nil)
    case .failed(let reason): next.error = reason
    case .inconclusive(let reason): (next.error, next.isInconclusive) = (reason, true)
    }
    (verification, failures) = (next, next.error == nil ? 0 : failures + 1)
  }
}
