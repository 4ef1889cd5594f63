import MVCC
import Persistence
import Primitives
import Raft

/// What the member knows of its snapshots, and of those on their way.
struct SnapshotState {
  /// The newest durable snapshot, and the one before it, which is kept to fall back on.
  private(set) var newest: SnapshotSummary
  private(set) var previous: SnapshotSummary?
  /// A snapshot is being written.
  var isTaking = false
  /// What called for it, which counts again if it fails.
  private var cause: (bytes: UInt64, entries: UInt64, mustReplace: Bool) = (0, 0, false)
  /// When the next one may begin after a failure.
  private var nextAttempt = Instant.origin
  /// The newest snapshot's file is damaged, and must be written again.
  var mustReplace = false
  /// Earlier releases founded clusters with a state that stands before the log's first entry. Until another snapshot has
  /// taken its place, and the log's beginning is gone, a member that joins would get the log without that state.
  private var standsBeforeLog: Bool
  var sender: SnapshotSender
  /// A snapshot from the leader that is durable and verified, and not yet installed.
  var received: (file: SnapshotFile, sender: NodeID)?
  /// The last pump has asked for a turn in which that snapshot is loaded.
  var isLoadDue = false
  /// The state is dropped, and that snapshot is being loaded.
  var isLoading = false
  var forClients = ClientSnapshots()

  /// Log bytes and entries since the newest snapshot.
  private(set) var bytesSince: UInt64
  private(set) var entriesSince: UInt64
  /// So many entries call for a snapshot whatever their size: see `MemoryBudget.logEntries`.
  var mostEntries: UInt64 = .max
  private var bytesTotal: UInt64 = 0
  /// The log's size before some indexes, at least, so that "the last 256 MiB" can be turned into an index.
  private var marks: [(index: LogIndex, bytes: UInt64)] = []
  private static let markSpacing: UInt64 = 4 << 20

  private let member: NodeID

  /// - Parameters:
  ///   - logBytes: the log behind the newest snapshot, and `logEntries` how many entries it has.
  ///   - stretches: the whole log that there is. Without them a member that is started again and again would never let
  ///     go of any.
  ///   - isEmpty: whether the newest snapshot holds nothing that the log hasn't.
  init(
    of member: NodeID, newest: SnapshotSummary, isEmpty: Bool, logBytes: UInt64, logEntries: Int,
    stretches: [(first: LogIndex, bytes: UInt64)], chunkBytes: Int
  ) {
    sender = SnapshotSender(chunkBytes: chunkBytes)
    self.member = member
    self.newest = newest
    standsBeforeLog = newest.metadata.index == .zero && !isEmpty
    bytesSince = logBytes
    entriesSince = UInt64(logEntries)
    for stretch in stretches {
      marks.append((stretch.first, bytesTotal))
      bytesTotal += stretch.bytes
    }
  }

  mutating func noteLogged(bytes: Int, index: LogIndex) {
    // Counting 32 bytes for each entry keeps a log of empty entries from growing for ever.
    let cost = UInt64(bytes) + 32
    bytesSince += cost
    bytesTotal += cost
    entriesSince += 1
    if bytesTotal - (marks.last?.bytes ?? 0) >= SnapshotState.markSpacing {
      marks.append((index, bytesTotal))
    }
  }

  /// Whether the log since the last snapshot calls for the next one.
  ///
  /// - Parameter count: how many entries call for it; nil lets the log's size decide.
  @inline(__always)
  func isDue(entries count: UInt64?, _ now: Instant) -> Bool {
    if isTaking || now < nextAttempt { return false }
    if mustReplace || standsBeforeLog { return true }
    // Mostly there is no need to look closer: `enough` is never less.
    if count == nil, bytesSince < ReplicaSettings.snapshotLogBytes / 4 * 3, entriesSince < mostEntries { return false }
    return isLogLong(entries: count)
  }

  private func isLogLong(entries count: UInt64?) -> Bool {
    if entriesSince >= mostEntries, !isPreviousOnItsWay || entriesSince / 2 >= mostEntries { return true }
    // A transfer that goes on and on must not fill the disk with log.
    if isPreviousOnItsWay, bytesSince < 2 * enough { return false }
    // An entry holds many requests: however many an operator wants, the log must not grow beyond what a start can read.
    if let count { return entriesSince >= max(count, 1) || bytesSince >= 2 * enough }
    return bytesSince >= enough
  }

  /// How many bytes of log call for the next snapshot: as many as the last one has, so that the state isn't written more
  /// often than the log; of a large one little more than half, since a start has to apply them.
  ///
  /// They differ by up to a quarter from member to member, and each time. All have the same log, and would be busy with
  /// their disks at the same time, while the quorum waits for them.
  private var enough: UInt64 {
    let half = newest.file.bytes / 2
    let usual = max(ReplicaSettings.snapshotLogBytes, half + min(half, 512 << 20))
    var random = RandomSource(seed: member.rawValue ^ newest.metadata.index.rawValue)
    return usual / 4 * 3 + random.below(usual / 2)
  }

  /// Whether a follower is being sent a snapshot before the newest. The next one would take its file away, and the log
  /// behind it: where snapshots are frequent and the state is large, the follower would begin anew for ever.
  private var isPreviousOnItsWay: Bool {
    sender.outgoing.contains { $0.snapshot.metadata.index < newest.metadata.index }
  }

  mutating func begin() {
    isTaking = true
    cause = (bytesSince, entriesSince, mustReplace)
    mustReplace = false
    bytesSince = 0
    entriesSince = 0
  }

  /// The snapshot could not be written. A full disk may need the next one to let go of log, so it isn't put off for long.
  mutating func failed(_ now: Instant) {
    isTaking = false
    bytesSince += cause.bytes
    entriesSince += cause.entries
    mustReplace = mustReplace || cause.mustReplace
    nextAttempt = now.advanced(by: ReplicaLimits.snapshotPause)
  }

  /// Notes a snapshot that is durable; returns the first log entry that must be kept.
  ///
  /// Kept are: what the snapshot before this one needs to be fallen back on, and enough for a follower that
  /// was away briefly.
  mutating func taken(_ snapshot: SnapshotSummary, _ settings: ReplicaSettings) -> LogIndex {
    isTaking = false
    sender.snapshotRenewed()
    if standsBeforeLog {
      standsBeforeLog = false
      newest = snapshot
      return snapshot.metadata.index.next
    }
    previous = newest
    newest = snapshot
    let keepFrom = previous!.metadata.index.next
    let enough =
      bytesTotal > ReplicaSettings.keptLogBytes
      ? bytesTotal - ReplicaSettings.keptLogBytes : 0
    var recent = LogIndex(1)
    if let last = marks.lastIndex(where: { $0.bytes <= enough }) {
      recent = marks[last].index
      marks.removeFirst(last)
    }
    if let count = settings.snapshotCount, !settings.keepsLogForArchive {
      // An operator who wants frequent snapshots wants a short log: keep as much as lies between two.
      let kept = min(count, snapshot.metadata.index.rawValue)
      recent = max(recent, LogIndex(snapshot.metadata.index.rawValue - kept + 1))
    }
    return min(keepFrom, recent, snapshot.metadata.index.next)
  }

  /// The newest snapshot was written again: whoever refused it may have been right.
  mutating func rewritten(_ snapshot: SnapshotSummary) {
    sender.snapshotRenewed()
    isTaking = false
    newest = snapshot
  }

  /// A snapshot from the leader replaced everything.
  mutating func installed(_ snapshot: SnapshotSummary) {
    standsBeforeLog = false
    previous = nil
    newest = snapshot
    marks = []
    bytesSince = 0
    entriesSince = 0
    cause = (0, 0, false)
  }

  /// How many snapshot files are kept.
  var keptFiles: Int { previous == nil ? 1 : 2 }
}

/// A snapshot file that is durable.
public struct SnapshotSummary: Sendable, Equatable {
  public var metadata: SnapshotMetadata
  public var file: SnapshotFile
  public init(metadata: SnapshotMetadata, file: SnapshotFile) {
    self.metadata = metadata
    self.file = file
  }
}

/// A snapshot to be written: everything it takes, frozen.
public struct SnapshotTask: Sendable {
  public var metadata: SnapshotMetadata
  public var view: StoreView
  public var cluster: [UInt8]
}

/// What became of a piece of a snapshot from the leader.
public struct SnapshotStored: Sendable {
  public var index: LogIndex
  /// The bytes that are stored so far.
  public var offset: UInt64
  /// The whole snapshot, once its last byte was stored and everything verified.
  public var file: SnapshotFile?
  /// Why it can't be used; the leader starts again from the beginning.
  public var failure: String?
  public var isDiskFull: Bool = false
}

/// A snapshot, verified and turned into a state machine.
public struct LoadedSnapshot {
  public var summary: SnapshotSummary
  public var store: Store
  var cluster: ClusterState
}

/// Snapshots that clients asked for: those that are being written, and those that are still read. Each is a file as large
/// as the state.
struct ClientSnapshots {
  private struct Reading { weak var export: SnapshotExport? }

  private var beingWritten = 0
  private var read: [Reading] = []

  /// Takes note of another one; false where there are as many as there may be.
  mutating func begin() -> Bool {
    read.removeAll { $0.export == nil }
    guard beingWritten + read.count < ReplicaLimits.clientSnapshots else { return false }
    beingWritten += 1
    return true
  }

  /// One has been written, or could not be.
  mutating func ended(_ export: SnapshotExport?) {
    beingWritten -= 1
    if let export { read.append(Reading(export: export)) }
  }
}
