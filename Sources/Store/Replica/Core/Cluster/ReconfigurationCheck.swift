import Primitives
import Raft

/// The checks of a change of members, in etcd's order, on the cluster as the leader sees it now.
///
/// Sources: etcd's documentation, "Runtime reconfiguration"; its answers, compared in `Tests/Integration/ConformanceTests`.
struct ReconfigurationCheck {
  let cluster: ClusterState
  let settings: ReplicaSettings
  let activity: PeerActivity
  let peers: [PeerStatus]
  /// The last entry on the leader's disk.
  let persistedIndex: LogIndex
  let now: Instant

  /// The quorum that must be reachable for a change: its size, and the members that count toward it. Nil if the change
  /// needs no such check.
  func quorumLeft(by command: ClusterCommand) -> (size: Int, members: [NodeID])? {
    let voters = votingMembers.map(\.id)
    switch command {
    case .addMember:
      // The new member can't respond yet, but counts toward the quorum size even if it starts as a learner. A
      // single-member cluster may always add a second member.
      return voters.count == 1 ? nil : ((voters.count + 1) / 2 + 1, voters)
    case .removeMember(let id):
      guard voters.contains(id) else { return nil }
      let rest = voters.filter { $0 != id }
      return (rest.count / 2 + 1, rest)
    case .publish, .updateMember, .promoteMember, .setAlarm, .announceLevels, .tellRelease, .setLevel, .setHistory:
      return nil
    }
  }

  /// Whether, after a change, a majority of the voters has been started at some time.
  func hasEnoughStarted(for command: ClusterCommand) -> Bool {
    switch command {
    case .addMember(let new):
      if new.isLearner { return true }
      let started = votingMembers.count(where: isStarted)
      let members = votingMembers.count + 1
      // A single-member cluster may always add a second member.
      return started == 1 && members == 2 || started >= members / 2 + 1
    case .removeMember(let id):
      if cluster.member(id)?.isLearner == true { return true }
      let rest = votingMembers.filter { $0.id != id }
      return rest.count(where: isStarted) >= rest.count / 2 + 1
    case .promoteMember, .publish, .updateMember, .setAlarm, .announceLevels, .tellRelease, .setLevel, .setHistory:
      return true
    }
  }

  /// Why a change makes no sense in this cluster; nil if it does.
  func refusal(of command: ClusterCommand) -> ReplicaError? {
    switch command {
    case .publish, .setAlarm, .announceLevels, .tellRelease, .setHistory: return nil
    case .setLevel(let level): return level <= cluster.reachableLevel(settings) ?? .first ? nil : .unhealthy
    case .addMember(let new):
      if cluster.removed.contains(new.id) || cluster.member(new.id) != nil { return .memberExists }
      if isTaken(new.peerURLs, by: new.id) { return .peerURLExists }
      let learners = cluster.members.count { $0.isLearner }
      if new.isLearner, learners >= settings.maximumLearners { return .tooManyLearners }
      return nil
    case .removeMember(let id): return cluster.member(id) == nil ? .memberNotFound : nil
    case .updateMember(let id, let peerURLs):
      if cluster.member(id) == nil { return .memberNotFound }
      return isTaken(peerURLs, by: id) ? .peerURLExists : nil
    case .promoteMember(let id): return checkPromotion(of: id)
    }
  }

  private var votingMembers: [ClusterMember] { cluster.members.filter { !$0.isLearner } }

  /// Whether a member has started: it has published its name, or it is connected although the log doesn't have its name
  /// yet.
  private func isStarted(_ member: ClusterMember) -> Bool {
    !member.name.isEmpty || activity.isConnected(member.id, at: now)
  }

  private func isTaken(_ urls: [String], by id: NodeID) -> Bool {
    cluster.members.contains { member in
      member.id != id && member.peerURLs.contains { urls.contains($0) }
    }
  }

  /// Promoting a learner that has caught up never breaks a working quorum, even if other members are down.
  private func checkPromotion(of id: NodeID) -> ReplicaError? {
    guard let member = cluster.member(id) else { return .memberNotFound }
    if let peer = peers.first(where: { $0.id == id }) {
      let own = Double(persistedIndex.rawValue)
      if Double(peer.match.rawValue) < own * ReplicaLimits.caughtUpShare {
        return .learnerNotReady
      }
    }
    if settings.checksReconfiguration {
      let started = votingMembers.count(where: isStarted) + 1
      if started < (votingMembers.count + 1) / 2 + 1 { return .notEnoughStartedMembers }
    }
    return member.isLearner ? nil : .memberNotLearner
  }
}
