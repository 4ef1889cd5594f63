import EtcdProto
import MVCC
import Primitives
import Replica

// Moving in from a running etcd
// =============================
//
// The problem. A cluster takes over etcd's data and client URLs while clients go on writing. No acknowledged write may
// be lost, the pause must not grow with the data, and until the last moment etcd must be able to go on alone.
//
// The design. The members form an ordinary cluster that serves nobody. Its leader reads etcd as a client does, and
// proposes what it reads (`EtcdFollower`). So the copy is as durable as any write, and survives restarts and elections.
// Every decision of the cut-over is an entry of the same log (`MoveState`):
//
//     every member   acknowledge following    its operator has asked for the cut-over
//     leader                                  compares every key with etcd's; copies users and leases
//     leader         confirm
//     every member   acknowledge confirming   it runs, and has caught up
//     leader                                  fences etcd with a CORRUPT alarm: writes pause
//     leader         changes, leases          the rest; revision, leases and users are compared
//     leader         commit                   the point of no return
//     operators                               retire etcd's data directories, and stop etcd
//     every member   acknowledge committed    it has bound etcd's client URLs
//     leader         finish                   clients are served, and the leases start to run
//
// Of an attempt's `commit` and `abort`, only the one that comes first in the log takes effect. A fence carries its
// attempt's number, so any member that knows that an attempt was aborted may lift that fence, however late.
//
// A fenced etcd still answers reads and renews leases. That is why no client is served before etcd has stopped,
// and why `martlet util move cut-over` keeps it from starting again (`EtcdDataDirectory`).
//
// What is left out: etcd's members and cluster ID, and its simple tokens (clients log in again).

/// The decisions of a cut-over.
enum CutOverRules {
  /// What a member does next.
  enum Step: Equatable {
    case wait
    case acknowledge
    /// The member's operator is no longer waiting for the cut-over.
    case abort
    case takeClientURLs
    case serve
  }

  /// - Parameter isRequested: whether the member's operator waits for this very attempt.
  static func step(of member: NodeID, in state: MoveState, isRequested: Bool, hasClientURLs: Bool) -> Step {
    let hasAcknowledged = state.acknowledged.contains(member)
    switch state.phase {
    case .following, .confirming:
      if isRequested { return hasAcknowledged ? .wait : .acknowledge }
      return hasAcknowledged || state.phase == .confirming ? .abort : .wait
    case .committed:
      guard hasClientURLs else { return .takeClientURLs }
      return hasAcknowledged ? .wait : .acknowledge
    case .done: return hasClientURLs ? .serve : .takeClientURLs
    case .failed: return .wait
    }
  }

  /// The members that have not acknowledged the current phase.
  static func missing(_ members: [ClusterMember], in state: MoveState) -> [ClusterMember] {
    members.filter { !state.acknowledged.contains($0.id) }
  }

  /// Whether most of etcd's members have been replaced, so that etcd loses its quorum.
  static func hasMajority(_ members: [ClusterMember], in state: MoveState) -> Bool {
    2 * missing(members, in: state).count < members.count
  }

  /// Why `members` can't replace etcd's members one for one; nil if they can.
  static func mismatch(_ members: [ClusterMember], etcd: [Etcdserverpb_Member]) -> String? {
    if let learner = etcd.first(where: \.isLearner) {
      return "etcd's member \(NodeID(learner.id)) is a learner: promote or remove it"
    }
    guard members.count == etcd.count else {
      return "etcd has \(etcd.count) members and Martlet \(members.count): start one beside each etcd member"
    }
    var unmatched = members
    for member in etcd {
      guard let match = unmatched.firstIndex(where: { !Set($0.clientURLs).isDisjoint(with: member.clientUrls) }) else {
        return "no member takes over from etcd's member \(NodeID(member.id)): start one with "
          + "--advertise-client-urls=\(member.clientUrls.joined(separator: ","))"
      }
      unmatched.remove(at: match)
    }
    return nil
  }
}

/// The alarms that fence etcd. Their member ID is the move's ID and the attempt's number.
extension MoveState {
  var fence: Etcdserverpb_AlarmMember {
    .with {
      $0.alarm = .corrupt
      $0.memberID = UInt64(id) << 32 | UInt64(attempt)
    }
  }

  /// Whether an alarm is the fence of an aborted attempt of this move.
  func mayLift(_ alarm: Etcdserverpb_AlarmMember) -> Bool {
    alarm.alarm == .corrupt && alarm.memberID >> 32 == id && UInt32(truncatingIfNeeded: alarm.memberID) < attempt
  }
}
