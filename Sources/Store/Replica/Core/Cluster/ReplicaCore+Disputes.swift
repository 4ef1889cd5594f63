import MVCC
import Primitives
import Raft

// A follower that differs from its leader serves nobody.
//
// If Raft proves that the leader contradicts the committed log, the member stops. Logs with equal terms may still lead
// to different states, and the next round of `StateAgreement` may be seconds away. So a follower asks each new leader
// for its hash. The question travels ahead of the read requests, so the states are compared before a read is answered.
// Two hashes don't say who is right: the follower only refuses its clients, until the majority has decided.
// Leaders of earlier releases ignore the question.

/// A follower's comparison of its state with its leader's.
struct LeaderComparison {
  /// The current leader has not sent its state yet.
  var isUnanswered: Bool = false
  /// The leader's state at an entry that this member has yet to apply.
  var expected: StateAgreement.Mark?
  /// The leader whose state was another one.
  var differsFrom: NodeID?
}

extension ReplicaCore {
  mutating func stopAsContradicted(at index: LogIndex, by leader: NodeID) {
    stopAsDiverged(
      "the leader \(leader) of term \(raft.term) lacks log entry \(index), which this member has committed: the "
        + "members that elected it have lost writes. This member stops at revision \(store.revision) to avoid serving "
        + "another history")
  }

  /// Stops the member. Its server takes a while to drain, and refuses requests meanwhile.
  mutating func stopAsDiverged(_ reason: String) {
    fail(.divergence(reason))
    var status: ReplicaStatus = currentStatus()
    status.restrictions.insert(.disputed)
    effects.published = (view, status)
  }

  /// Called when the leader has changed.
  mutating func beginComparison() {
    comparison.expected = nil
    comparison.isUnanswered = leader != nil && leader != identity.member && settings.stateCheckInterval != nil
    if leader != nil, leader != comparison.differsFrom { comparison.differsFrom = nil }
    askForLeaderState()
  }

  mutating func askForLeaderState() {
    guard comparison.isUnanswered, let leader else { return }
    effects.sends.append((leader, .stateQuestion(index: .zero)))
  }

  mutating func compare(withLeader mark: StateAgreement.Mark) {
    comparison.isUnanswered = false
    comparison.expected = mark.index > raft.applied ? mark : nil
    let own: UInt64? = mark.index == raft.applied ? store.stateHash : agreement.mark(at: mark.index)?.hash
    // A joining member has nothing at index zero, where a founder may have a state.
    guard let own, let leader, mark.index > .zero else { return }
    comparison.differsFrom = own == mark.hash ? nil : leader
    statusChanged = true
    guard own != mark.hash else { return }
    effects.warnings.append(
      ReplicaWarning(
        "this member's state differs from that of the leader {leader} at log index {index}: it refuses requests until "
          + "the majority has decided", ["leader": leader, "index": mark.index]))
  }

  /// Fails this turn's answers that come from the member's state. Watchers get no events; if the state turns out to be
  /// right, they read those as history.
  mutating func withholdAnswers() {
    watches.interrupt(after: store.revision)
    for position in effects.deliveries.indices {
      effects.deliveries[position].replies = effects.deliveries[position].replies.map { reply in
        switch reply.outcome {
        case .applied: Reply(token: reply.token, outcome: .failed(.timedOut))
        case .readable, .progress, .watchBehind, .watchCompacted, .exported:
          Reply(token: reply.token, outcome: .failed(.stopped))
        default: reply
        }
      }
    }
  }
}
