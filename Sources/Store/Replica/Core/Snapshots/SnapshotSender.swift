import Persistence
import Primitives
import Raft

/// Sends the leader's snapshot to followers, one chunk at a time, and reports to Raft how each transfer ended.
struct SnapshotSender {
  /// At most one for each follower.
  private(set) var outgoing: [OutgoingSnapshot] = []
  /// When a follower that refused a snapshot, for lack of space say, may be sent the next.
  private var nextTransfer: [NodeID: Instant] = [:]
  /// When a file that a follower could not use may be verified next.
  private var nextVerification = Instant.origin
  /// The largest chunk; `SnapshotPace` chooses the size of each.
  private let chunkBytes: Int

  init(chunkBytes: Int) { self.chunkBytes = chunkBytes }

  /// There is a new snapshot file. Followers that refused the old one needn't wait.
  mutating func snapshotRenewed() { nextTransfer = [:] }

  mutating func start(
    _ request: SnapshotRequest, with snapshot: SnapshotSummary, raft: inout RaftCore, now: Instant,
    into effects: inout Effects
  ) {
    guard snapshot.metadata.index >= request.atLeast, now >= nextTransfer[request.peer] ?? .origin,
      !outgoing.contains(where: { $0.request.peer == request.peer })
    else { return raft.snapshotSent(to: request.peer, through: nil) }
    let pace = SnapshotPace(largestChunkBytes: chunkBytes)
    outgoing.append(OutgoingSnapshot(request: request, snapshot: snapshot, pace: pace, now: now))
    readChunk(outgoing.count - 1, now: now, into: &effects)
  }

  /// The disk has read a chunk; nil if it could not.
  mutating func chunkRead(
    _ chunk: SnapshotChunk?, for request: SnapshotPieceRequest, raft: inout RaftCore, now: Instant,
    into effects: inout Effects
  ) {
    guard let position = position(of: request.peer, request.snapshot.metadata.index) else { return }
    guard let chunk else {
      end(position, through: nil, raft: &raft)
      return verify(request.snapshot, now: now, into: &effects)
    }
    effects.sends.append((request.peer, .snapshotChunk(chunk)))
  }

  /// A follower has stored a snapshot up to `offset`, or refused it.
  mutating func receiveProgress(
    index: LogIndex, offset: UInt64, accepted: Bool, from peer: NodeID, raft: inout RaftCore, now: Instant,
    into effects: inout Effects
  ) {
    guard let position = position(of: peer, index) else { return }
    let transfer = outgoing[position]
    if !accepted {
      nextTransfer[peer] = now.advanced(by: ReplicaLimits.snapshotSilence)
      end(position, through: nil, raft: &raft)
      verify(transfer.snapshot, now: now, into: &effects)
    } else if offset >= transfer.snapshot.file.bytes {
      end(position, through: index, raft: &raft)
    } else if offset != transfer.offset {
      // An unchanged offset would be the reply to a duplicate chunk. It is ignored, since the next chunk is already on
      // its way.
      outgoing[position].pace.answered(after: .nanoseconds(now.nanoseconds(since: transfer.lastProgress)))
      outgoing[position].lastProgress = now
      outgoing[position].offset = offset
      readChunk(position, now: now, into: &effects)
    }
  }

  /// Sends unanswered chunks again; a follower stores a repeated chunk once. Ends the transfers to silent followers, and
  /// all of them if this member no longer leads.
  mutating func tick(isLeader: Bool, raft: inout RaftCore, now: Instant, into effects: inout Effects) {
    var position = 0
    while position < outgoing.count {
      let silence = now.nanoseconds(since: outgoing[position].lastProgress)
      if !isLeader || silence > ReplicaLimits.snapshotSilence.wholeNanoseconds {
        end(position, through: nil, raft: &raft)
        continue
      }
      if now.nanoseconds(since: outgoing[position].lastAttempt) > outgoing[position].pace.timeout.wholeNanoseconds {
        outgoing[position].pace.timedOut()
        readChunk(position, now: now, into: &effects)
      }
      position += 1
    }
  }

  private mutating func readChunk(_ position: Int, now: Instant, into effects: inout Effects) {
    outgoing[position].lastAttempt = now
    let transfer = outgoing[position]
    let request = SnapshotPieceRequest(
      peer: transfer.request.peer, term: transfer.request.term, snapshot: transfer.snapshot, offset: transfer.offset,
      maximumBytes: transfer.pace.chunkBytes)
    effects.background.append(.readSnapshot(request))
  }

  /// A follower could not use a snapshot. The cause may be its disk, or damage to the file here. Followers would refuse
  /// a damaged file again and again, until the log calls for the next snapshot.
  private mutating func verify(_ snapshot: SnapshotSummary, now: Instant, into effects: inout Effects) {
    guard now >= nextVerification else { return }
    nextVerification = now.advanced(by: ReplicaLimits.snapshotSilence)
    effects.background.append(.verifySnapshot(snapshot))
  }

  private func position(of peer: NodeID, _ index: LogIndex) -> Int? {
    outgoing.firstIndex { $0.request.peer == peer && $0.snapshot.metadata.index == index }
  }

  private mutating func end(_ position: Int, through index: LogIndex?, raft: inout RaftCore) {
    raft.snapshotSent(to: outgoing.remove(at: position).request.peer, through: index)
  }
}

/// A snapshot on its way to a follower, piece by piece: the next leaves when the last was stored.
struct OutgoingSnapshot {
  let request: SnapshotRequest
  let snapshot: SnapshotSummary
  /// When the follower last took a piece.
  var lastProgress: Instant
  /// The offset of the chunk that the follower has not acknowledged yet, and when that chunk was last sent.
  var offset: UInt64 = 0
  var lastAttempt: Instant
  var pace: SnapshotPace

  init(request: SnapshotRequest, snapshot: SnapshotSummary, pace: SnapshotPace, now: Instant) {
    self.pace = pace
    self.request = request
    self.snapshot = snapshot
    lastProgress = now
    lastAttempt = now
  }
}

/// A piece to be read from a snapshot file for a follower.
public struct SnapshotPieceRequest: Sendable {
  public var peer: NodeID
  public var term: Term
  public var snapshot: SnapshotSummary
  public var offset: UInt64
  /// The most that the piece may have, in bytes.
  public var maximumBytes: Int
}
