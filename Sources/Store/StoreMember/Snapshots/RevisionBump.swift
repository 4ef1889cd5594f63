import Archive
import Replica

// A new history repeats no revision
// =================================
//
// The problem. A restore, a salvage or a forced start goes on from an earlier state. Clients have seen later revisions,
// and if the store uses those again, a resumed watch silently misses changes. No file says how far the lost history got:
// the same backup may have been restored before, on machines that are gone.
//
// The design. A new history begins at the time of day, in microseconds since 1970, and everything before is compacted. No
// store sustains a million revisions a second, so no earlier history has reached that number. It stays below 2^53, so
// programs that read JSON numbers as floating point keep it exact.
//
// Founders that are restored apart must begin with the same state, so their restores can't ask the clock. They take a fixed
// first step, and the cluster takes the rest through its log, before it serves: see `PendingBump`.

/// The revisions that a new history skips, so that clients of every earlier history list again.
public enum RevisionBump {
  /// The bump where the clock is of no use.
  public static let step: Int64 = 1_000_000_000
  /// A time in 2001. A clock below it has not been set, and a revision above it comes from a clock.
  private static let earliestTime: Int64 = 1_000_000_000_000_000

  /// The bump that takes `revision` beyond `used`, and beyond every revision that is not known.
  ///
  /// - Parameter now: microseconds since 1970.
  public static func clearing(_ used: Int64, from revision: Int64, now: Int64 = ReplicaService.wallClock) -> Int64 {
    let highest: Int64 = max(min(used, 1 << 61), revision)
    return now > max(highest, earliestTime) ? now - revision : highest - revision + step
  }

  /// The bump that every founder's restore makes alike. It must not take a revision ahead of the clock.
  public static func firstStep(from revision: Int64) -> Int64 { revision < earliestTime ? step : 1 }

  /// The highest revision in these histories.
  public static func highestRevision(in catalogs: [ArchiveCatalog]) -> Int64 {
    catalogs.flatMap(\.files).map(\.revision).max() ?? 0
  }
}
