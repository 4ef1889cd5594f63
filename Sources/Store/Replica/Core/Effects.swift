import MVCC
import Persistence
import Primitives
import Raft

/// What a pump of the core asks of the world; `performInOrder` tells in which order.
public struct Effects: Sendable {
  /// The next write to the log. Only one is under way at a time.
  public var log: DiskJob?
  /// Messages to other members.
  public var sends: [(to: NodeID, message: PeerMessage)] = []
  /// What the applied entries say about logins, for `LoginTokens`.
  public var auth: [AuthEffect] = []
  /// The root and status that readers see from now on.
  public var published: (view: StoreView, status: ReplicaStatus)?
  /// Answers, grouped by event loop.
  public var deliveries: [(sink: any ReplySink, replies: [Reply])] = []
  /// Disk work that nothing waits for: preparing segments, reading old entries, snapshot pieces.
  public var background: [BackgroundTask] = []
  /// Who takes part has changed: the transport must know.
  public var members: ClusterRoster?
  /// What an operator should read in the log.
  public var warnings: [ReplicaWarning] = []

  @inline(__always) public var isEmpty: Bool {
    published == nil && deliveries.isEmpty && sends.isEmpty && log == nil && background.isEmpty
      && warnings.isEmpty && auth.isEmpty && members == nil
  }

  mutating func deliver(_ reply: Reply, to sink: any ReplySink) {
    // One sink an event loop: a handful, so a scan beats a dictionary.
    for position in deliveries.indices where deliveries[position].sink === sink {
      deliveries[position].replies.append(reply)
      return
    }
    deliveries.append((sink, [reply]))
  }

  mutating func fail(_ token: UInt64, _ error: ReplicaError, to sink: any ReplySink) {
    deliver(Reply(token: token, outcome: .failed(error)), to: sink)
  }

  /// The position of `sink`'s delivery, made if missing, so that a batch of replies is appended in place.
  mutating func deliveryPosition(of sink: any ReplySink, expecting count: Int) -> Int {
    for position in deliveries.indices where deliveries[position].sink === sink { return position }
    deliveries.append((sink, []))
    deliveries[deliveries.count - 1].replies.reserveCapacity(count)
    return deliveries.count - 1
  }
}

extension Effects {
  /// One thing to do; see the properties of `Effects`.
  public enum Step {
    case writeLog(DiskJob)
    case send([(to: NodeID, message: PeerMessage)])
    case changeLogins([AuthEffect])
    case publish(StoreView, ReplicaStatus)
    case answer(any ReplySink, [Reply])
    case work(BackgroundTask)
    case changeMembers(ClusterRoster)
    case warn(ReplicaWarning)
  }

  /// Hands out what is to be done, in the one order that shipped and simulated members keep.
  ///
  /// Logins change before the state that shows it, and answers come after the state that they rely on. A member that is
  /// removed must still be sent the entry that says so, so the transport hears of it after the messages. The log and the
  /// peers come first because they take longest.
  @inline(__always)
  public consuming func performInOrder(_ perform: (Step) throws -> Void) rethrows {
    if let log { try perform(.writeLog(log)) }
    if !sends.isEmpty { try perform(.send(sends)) }
    if !auth.isEmpty { try perform(.changeLogins(auth)) }
    if let (view, status) = published { try perform(.publish(view, status)) }
    for delivery in deliveries { try perform(.answer(delivery.sink, delivery.replies)) }
    for task in background { try perform(.work(task)) }
    if let members { try perform(.changeMembers(members)) }
    for warning in warnings { try perform(.warn(warning)) }
  }
}

/// Disk work on the background thread, and what it was for.
public enum BackgroundTask: Sendable {
  /// Prepare or recycle log segments.
  case maintenance(DiskJob)
  /// Read entries that left memory, for a peer that is behind.
  case readLog(LogReadJob, LogRead)
  /// Write a snapshot of this view.
  case takeSnapshot(SnapshotTask)
  /// Write this view as a database of etcd's for a client, who is answered with `.exported`. The term is that of the
  /// view's newest entry.
  case exportSnapshot(StoreView, term: Term, history: UInt64, token: UInt64, sink: any ReplySink)
  /// Read the next piece of a snapshot for a peer.
  case readSnapshot(SnapshotPieceRequest)
  /// Store a piece of a snapshot from the leader; verify the file if it was the last.
  case storeSnapshot(SnapshotChunk, from: NodeID)
  /// Look whether this snapshot file is still what was written: a follower could not use it.
  case verifySnapshot(SnapshotSummary)
  /// Delete all snapshot files but the newest few.
  case purgeSnapshots(keeping: Int)
  /// Write, clean and remove value files, for one step.
  case maintainValues(ValueLog)
  /// Apply a `LongEntry`.
  indirect case apply(ApplyTask)
  /// Ask how much of the disk tombstones may take.
  case measureSpillRoom
  /// Verify the next bytes of the member's files.
  indirect case scrub(Scrub)
  /// Keep a damaged file that is about to be replaced, and record it.
  indirect case noteDamage(PersistenceError)
  /// Free the space that earlier repairs have kept.
  case deleteDamagedFiles
  /// Note whom a repair can ask.
  indirect case saveMembers(ClusterPosition)
  /// Note that the member has its data back.
  case endRepair
}

extension BackgroundTask {
  /// Snapshots have a thread of their own: writing one may take seconds, preparing a segment must not. Nor must a follower
  /// wait that long for its next piece: it would be given up.
  var concernsSnapshots: Bool {
    switch self {
    case .maintenance, .readLog, .readSnapshot, .maintainValues, .apply, .measureSpillRoom: false
    case .saveMembers, .endRepair, .deleteDamagedFiles: false
    // On the thread that will replace or remove the file.
    case .noteDamage(let damage): damage.path?.hasSuffix(".snapshot") == true
    case .takeSnapshot, .exportSnapshot, .storeSnapshot, .verifySnapshot, .purgeSnapshots, .scrub: true
    }
  }
}

/// How background work ended.
public enum BackgroundResult: Sendable {
  case maintenance(DiskResult)
  case readLog(LogReadJob, DiskResult, LogRead)
  case snapshotTaken(Result<SnapshotSummary, ReplicaFailure>)
  case snapshotPiece(SnapshotPieceRequest, SnapshotChunk?)
  case snapshotStored(SnapshotStored, from: NodeID)
  /// What is wrong with the snapshot at this index; nil if nothing is.
  case snapshotVerified(LogIndex, damage: String?)
  case snapshotExported(
    Result<SnapshotExport, ReplicaFailure>, token: UInt64, sink: any ReplySink)
  case purged
  case valuesMaintained(failure: PersistenceError?)
  /// Nil if the disk has no room for the entry's tombstones.
  indirect case applied(AppliedEntry?)
  case spillRoom(Int)
  indirect case scrubbed(Scrub, failure: PersistenceError?)
  case membersSaved(Bool)
  case damagedFilesDeleted(folders: [String])
  case noted
}
