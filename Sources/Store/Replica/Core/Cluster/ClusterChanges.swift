import Primitives
import Raft

/// Membership and alarm changes in progress: the changes that this member's clients are waiting for and, on a leader,
/// the changes queued behind an earlier membership change.
struct ClusterChanges {
  /// The requester of a change, which receives the result.
  enum Origin {
    case client(token: UInt64, sink: any ReplySink)
    case peer(NodeID, id: UInt64)
    /// This member itself. It needs no reply, because it checks the state again later.
    case nobody
  }

  /// A client's change that was forwarded to the leader and has no answer yet.
  struct Asked {
    let token: UInt64
    let sink: any ReplySink
    let deadline: Instant
  }

  /// A client's change that has been appended to the log.
  private struct Proposed {
    let index: LogIndex
    let term: Term
    let client: Asked

    /// - Parameter isApplied: false if another leader's entry has replaced this one.
    func answer(isApplied: Bool, into effects: inout Effects) {
      let outcome: Reply.Outcome = isApplied ? .done : .failed(.timedOutLeaderFailed)
      effects.deliver(Reply(token: client.token, outcome: outcome), to: client.sink)
    }
  }

  /// A change that the leader will propose when it may.
  struct Queued {
    let command: ClusterCommand
    let origin: Origin
    let deadline: Instant
    /// The number and time of the ping that checks which members are reachable, and the commit index at that time. A
    /// quorum of the membership after the change must respond.
    var ping: (number: UInt64, sentAt: Instant, commit: LogIndex)?

    func refuse(_ error: ReplicaError, into effects: inout Effects) {
      switch origin {
      case .client(let token, let sink): effects.fail(token, error, to: sink)
      case .peer(let peer, let id): effects.sends.append((peer, .clusterAnswer(id: id, .refused(error))))
      case .nobody: break
      }
    }
  }

  private var nextID: UInt64
  private var asked: [UInt64: Asked] = [:]
  private var proposed: [Proposed] = []
  var queued: [Queued] = []

  /// - Parameter firstID: must be far from the ids of earlier runs, whose answers may still arrive. The id zero is
  ///   reserved for requests that need no answer.
  init(firstID: UInt64) { nextID = max(firstID, 1) }

  var isFull: Bool {
    asked.count + proposed.count + queued.count >= ReplicaLimits.pendingClusterChanges
  }

  /// Sends a client's change to the leader.
  mutating func forward(_ command: ClusterCommand, to leader: NodeID, for client: Asked, into effects: inout Effects) {
    asked[nextID] = client
    effects.sends.append((leader, .clusterRequest(id: nextID, command: command.encode())))
    nextID += 1
  }

  /// The leader has answered a forwarded change.
  mutating func receive(_ answer: ClusterAnswer, id: UInt64, raft: borrowing RaftCore, into effects: inout Effects) {
    guard let client = asked.removeValue(forKey: id) else { return }
    switch answer {
    case .refused(let error): effects.fail(client.token, error, to: client.sink)
    case .accepted(let index, let term):
      let change = Proposed(index: index, term: term, client: client)
      if index > raft.applied { return proposed.append(change) }
      // The entry was applied before the answer came. If it has left the log since, it counts as the accepted one: a
      // leader doesn't commit an entry that replaced its own.
      change.answer(isApplied: (raft.term(at: index) ?? term) == term, into: &effects)
    }
  }

  /// This leader has put a change into the log.
  mutating func accept(_ change: Queued, at index: LogIndex, term: Term, into effects: inout Effects) {
    switch change.origin {
    case .client(let token, let sink):
      let client = Asked(token: token, sink: sink, deadline: change.deadline)
      proposed.append(Proposed(index: index, term: term, client: client))
    case .peer(let peer, let id):
      effects.sends.append((peer, .clusterAnswer(id: id, .accepted(index: index, term: term))))
    case .nobody: break
    }
  }

  /// Answers the clients that waited for the entry at `index`.
  mutating func applied(_ index: LogIndex, term: Term, into effects: inout Effects) {
    guard !proposed.isEmpty else { return }
    for change in proposed where change.index <= index {
      change.answer(isApplied: change.index == index && change.term == term, into: &effects)
    }
    proposed.removeAll { $0.index <= index }
  }

  /// Fails the changes whose deadline has passed, and the whole queue if this member no longer leads.
  mutating func giveUpExpired(isLeader: Bool, now: Instant, into effects: inout Effects) {
    for (id, client) in asked where client.deadline <= now {
      asked[id] = nil
      effects.fail(client.token, .timedOut, to: client.sink)
    }
    for change in proposed where change.client.deadline <= now {
      effects.fail(change.client.token, .timedOut, to: change.client.sink)
    }
    proposed.removeAll { $0.client.deadline <= now }
    for change in queued where change.deadline <= now || !isLeader {
      change.refuse(isLeader ? .timedOut : .notLeader, into: &effects)
    }
    queued.removeAll { $0.deadline <= now || !isLeader }
  }

  /// Fails the changes that were forwarded to the old leader, since their outcome is unknown.
  mutating func leaderChanged(into effects: inout Effects) {
    for client in asked.values { effects.fail(client.token, .timedOutLeaderFailed, to: client.sink) }
    asked = [:]
  }
}

/// The leader's response to a change that another member forwarded.
public enum ClusterAnswer: Sendable, Equatable {
  /// The change was appended at `index`. It takes effect only if the entry committed at that index has this term.
  case accepted(index: LogIndex, term: Term)
  case refused(ReplicaError)
}
