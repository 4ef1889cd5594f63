import Primitives
import Raft

extension ReplicaCore {
  /// Takes a message of another member.
  public mutating func receive(_ message: PeerMessage, from peer: NodeID) {
    guard failure == nil else { return }
    activity.heard(from: peer, at: now)
    switch message {
    case .raft(let message):
      // A connection speaks for one member; a message that claims another sender is dropped.
      guard message.from == peer, message.to == identity.member else { return }
      if case .append(let append) = message.body, !append.entries.isEmpty,
        !hasRoom(for: append.entries.reduce(0) { $0 + $1.payload.count })
      {
        return
      }
      raft.receive(message)
    case .forward(let payload):
      receiveForwarded(payload, in: nil, from: peer)
    case .forwardInTerm(let term, let payload):
      receiveForwarded(payload, in: term, from: peer)
    case .forwardRefused(let sequence):
      proposals.forwardRefused(firstSequence: sequence, into: &effects)
    case .leaseQuery(let id, let lease, let renew):
      // A member that doesn't lead stays silent: the sender times out or learns of the new leader.
      guard role == .leader else { return }
      let query = UnconfirmedLeaseQueries.Query(lease: lease, renew: renew, asker: .member(peer, id: id))
      lessor.enqueue(query, leadership, now: now, into: &effects)
    case .leaseAnswer(let id, let time):
      if peer == leader { lessor.receiveAnswer(id: id, time, into: &effects) }
    case .clusterRequest(let id, let command):
      receiveClusterRequest(id: id, command: command, from: peer)
    case .clusterAnswer(let id, let answer):
      changes.receive(answer, id: id, raft: raft, into: &effects)
    case .stateQuestion(let index): receiveStateQuestion(index: index, from: peer)
    case .stateAnswer(let index, let revision, let hash):
      receiveStateAnswer(index: index, revision: revision, hash: hash, from: peer)
    case .stateVerdict(let index, let hash, let lastAgreed):
      receiveStateVerdict(index: index, hash: hash, lastAgreed: lastAgreed, from: peer)
    case .snapshotChunk(let chunk):
      receiveSnapshotChunk(chunk, from: peer)
    case .snapshotProgress(let index, let offset, let accepted):
      snapshots.sender.receiveProgress(
        index: index, offset: offset, accepted: accepted, from: peer, raft: &raft, now: now, into: &effects)
    }
    if let index = raft.contradictedIndex { stopAsContradicted(at: index, by: peer) }
  }

  /// Hands leadership to the connected voter that has come farthest, if this member leads and there is one.
  public mutating func handOverLeadership() { handOverLeadership(after: nil) }

  /// - Parameter last: who was tried last, and is only when nobody else is there.
  /// - Returns: who was asked to take over.
  @discardableResult
  mutating func handOverLeadership(after last: NodeID?) -> NodeID? {
    guard role == .leader else { return nil }
    let best = raft.peerStatus.filter { $0.isVoter && activity.isConnected($0.id, at: now) }
      .max { ($0.id != last ? 1 : 0, $0.match) < ($1.id != last ? 1 : 0, $1.match) }
    if let best { raft.transferLeadership(to: best.id) }
    return best?.id
  }

  public mutating func transferLeadership(to target: NodeID) {
    raft.transferLeadership(to: target)
  }
}
