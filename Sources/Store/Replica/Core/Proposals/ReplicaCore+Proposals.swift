import EtcdWire
import MVCC
import Primitives
import Raft

// Decides which commands `ProposalQueue` takes, and when it proposes them.

extension ReplicaCore {
  /// Takes commands of one event loop. They are answered through the batch's sink, always.
  public mutating func submit(_ batch: ProposalBatch) {
    guard failure == nil else { return proposals.fail(batch, .stopped, into: &effects) }
    guard proposals.admits(batch), hasRoom(for: batch.commands.count),
      shedding.admits(behindBytes: proposals.waitingBytes, commands: proposals.waitingCommands)
    else {
      return proposals.fail(batch, .tooManyRequests, into: &effects)
    }
    proposals.append(batch, at: now, deadline: now.advanced(by: settings.requestTimeout))
    if role == .leader { groupCommit.arrived(commands: batch.tokens.count, answerable: raft.highestCommitAnywhere) }
  }

  /// Takes another member's commands, if this one leads and has room.
  ///
  /// - Parameter term: the only one in which they may be proposed; nil from a member of an older release.
  mutating func receiveForwarded(_ payload: [UInt8], in term: Term?, from peer: NodeID) {
    guard let header = CommandBatch.header(of: payload), header.proposer == peer else { return }
    let entry = ForwardedEntry(
      from: peer, firstSequence: header.firstSequence, count: Int(header.count), term: term, payload: payload)
    if let term {
      // Drop an entry from another term without answering. The sender proposes it again when it sees that the term is
      // over.
      guard raft.role == .leader, raft.term == term else { return }
    } else if role != .leader {
      return entry.refuse(into: &effects)
    }
    guard hasRoom(for: entry.cost), proposals.append(entry) else { return entry.refuse(into: &effects) }
    groupCommit.arrived(commands: entry.count, answerable: raft.highestCommitAnywhere)
  }

  /// Whether the inbox can become an entry right now.
  var canPropose: Bool {
    // The getter is mutating because a non-mutating one would copy this large struct.
    @inline(__always) mutating get {
      guard raft.leader != nil else { return false }
      guard raft.role == .leader else { return proposals.hasOwn }
      // A leader that transfers leadership proposes nothing more: its inbox goes to the successor.
      guard writing == nil, raft.leadershipTransferTarget == nil, proposals.hasOwn || proposals.hasForwarded else {
        return false
      }
      proposalDue = groupCommit.deadline(
        forCommands: proposals.unproposedCommands, bytes: proposals.unproposedBytes, within: batchWait, at: now)
      return proposalDue == nil
    }
  }

  mutating func proposeInbox() {
    // Ask Raft, not `leader`: a message may just have ended a term.
    guard canPropose, let leader = raft.leader else { return }
    let (commands, bytes): (Int, Int) = (proposals.unproposedCommands, proposals.unproposedBytes)
    proposals.propose(
      to: &raft, leader: leader, sequence: &sequence, namesTerm: cluster.level >= .termsOfForwards, now: now,
      into: &effects)
    if raft.role == .leader { groupCommit.proposed(commands: commands, bytes: bytes, through: raft.lastIndex, at: now) }
  }

  /// Proposes a compaction when the auto-compaction settings call for one.
  mutating func compactByItself() {
    guard
      let revision = autoCompaction?.tick(
        now, revision: store.revision.rawValue, isLeader: role == .leader && leadsWithAppliedTerm),
      revision > store.compactRevision.rawValue
    else { return }
    var request = CompactionRequest()
    request.revision = revision
    let body = request.encoded()
    sequence.propose(to: &raft) { payload in
      // With authentication on, a compaction needs a user, and root always exists then. The auth revision `.max` keeps
      // the command valid if users change before it is applied.
      AuthState.root.withUnsafeBytes { root in
        body.withUnsafeBytes { body in
          CommandBatch.append(
            .compact, extra: UnsafeRawBufferPointer(start: nil, count: 0),
            authorization: CommandBatch.Authorization(revision: .max, user: root), body: body, to: &payload)
        }
      }
    }
  }
}
