import Persistence
import Primitives

/// What the member does about a full disk.
///
/// A full disk must not stop a member: it could neither vote nor answer reads, and a cluster whose members share the
/// cause would be gone. So the log keeps a reserve. When only the reserve is left, the member refuses writes as at its
/// quota, and transfers leadership. When the reserve has shrunk to what votes need, the member takes no entries at all.
/// The leader treats that as lost messages, and the member catches up later.
///
/// A write may still fail for lack of space: on a copy-on-write file system, or if it needs a larger segment than the
/// prepared ones. The write is retried until there is space. To Raft this looks like a stalled disk.
struct DiskSpace {
  /// The delay before retrying a write that failed for lack of space.
  static let writeRetry = Duration.seconds(1)
  /// The period over which the log's load is measured. A segment holds about the bytes that are logged in one period.
  static let loadPeriod = Duration.seconds(30)

  /// Whether the log has only its reserve left.
  private(set) var isFull = false
  /// When the log tries again to prepare a segment; nil unless that failed.
  private var nextPreparation: Instant?
  private var nextTransfer = Instant.origin
  /// Who was last asked to take over. Its disk may be full too, so the next transfer prefers another member.
  var lastSuccessor: NodeID?

  /// The write that found no space, and when it is repeated.
  private var failedWrite: (job: DiskJob, due: Instant)?
  private var loadPeriodEnd: Instant?

  mutating func repeatLater(_ job: DiskJob, now: Instant) {
    failedWrite = (job, now.advanced(by: Self.writeRetry))
  }

  mutating func repeatWriteIfDue(at now: Instant, into effects: inout Effects) {
    guard let (job, due) = failedWrite, now >= due else { return }
    failedWrite = nil
    effects.log = job
  }

  /// Lets the log size its segments by the load.
  mutating func measureLoad(of wal: inout WriteAheadLog, now: Instant) {
    if let end = loadPeriodEnd {
      guard now >= end else { return }
      wal.endLoadPeriod()
    }
    loadPeriodEnd = now.advanced(by: Self.loadPeriod)
  }

  /// - Returns: whether `isFull` changed.
  mutating func update(isLow: Bool, into effects: inout Effects) -> Bool {
    guard isLow != isFull else { return false }
    isFull = isLow
    effects.warnings.append(
      isFull
        ? "the disk is full: writes are refused until there is space again"
        : "the disk has space again: writes are accepted")
    return true
  }

  /// Whether a leader should try to transfer leadership now.
  mutating func takeTransfer(at now: Instant) -> Bool {
    guard isFull, now >= nextTransfer else { return false }
    nextTransfer = now.advanced(by: ReplicaLimits.handOverRetry)
    return true
  }

  /// Lets the log try again to prepare segments after a failure: the disk may have space again.
  mutating func retryPreparation(of wal: inout WriteAheadLog, now: Instant, into effects: inout Effects) {
    guard let failure = wal.preparationFailure else {
      nextPreparation = nil
      return
    }
    if let due = nextPreparation {
      guard now >= due else { return }
      wal.retryMaintenance()
    } else {
      effects.warnings.append(
        ReplicaWarning("no log segment could be prepared, which makes writes slower: {error}", ["error": "\(failure)"]))
    }
    nextPreparation = now.advanced(by: ReplicaLimits.logMaintenanceRetry)
  }
}
