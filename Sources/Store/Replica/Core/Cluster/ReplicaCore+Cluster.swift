import MVCC
import Primitives
import Raft

// Changes of what the cluster knows of itself: members and alarms.
//
// Only the leader can judge a change (who is connected, who has caught up, whether another change is under
// way), so every change goes to it, and it checks the change at the moment when it proposes it. The member
// that was asked then waits until it has applied the entry itself: its client reads its own writes there.
//
// A new voter takes part in Raft as a learner at first, and the leader makes it a voter when it has caught
// up. So adding a member that never starts, or whose address is wrong, does not put the quorum at risk; an
// operator sees the member as a voter all along, as etcd shows it.

extension ReplicaCore {
  /// Proposes a change of members or alarms. Answered by `.done` once it was applied here, or by `.failed`.
  public mutating func change(_ command: ClusterCommand, token: UInt64, sink: any ReplySink) {
    guard failure == nil else {
      return effects.fail(token, .stopped, to: sink)
    }
    guard !changes.isFull else {
      return effects.fail(token, .tooManyRequests, to: sink)
    }
    // The server raises this alarm for a write that would cross the quota.
    if case .setAlarm(let alarm, isActive: true, isAutomatic: true) = command, alarm.kind == .noSpace {
      effects.warnings.append(noSpaceWarning)
    }
    let deadline = now.advanced(by: settings.requestTimeout)
    if role == .leader {
      changes.queued.append(
        .init(command: command, origin: .client(token: token, sink: sink), deadline: deadline))
      proposeChanges()
    } else if let leader {
      changes.forward(command, to: leader, for: .init(token: token, sink: sink, deadline: deadline), into: &effects)
    } else {
      effects.fail(token, .noLeader, to: sink)
    }
  }

  // MARK: Between members

  mutating func receiveClusterRequest(id: UInt64, command: [UInt8], from peer: NodeID) {
    guard role == .leader, !changes.isFull,
      let command = command.withUnsafeBytes({ ClusterCommand.decode($0) })
    else {
      let reason: ReplicaError = role == .leader ? .tooManyRequests : .notLeader
      effects.sends.append((peer, .clusterAnswer(id: id, .refused(reason))))
      return
    }
    changes.queued.append(
      .init(
        command: command, origin: id == 0 ? .nobody : .peer(peer, id: id),
        deadline: now.advanced(by: settings.requestTimeout)))
    proposeChanges()
  }

  // MARK: On the leader

  private enum ChangeVerdict: Equatable {
    case allowed
    case refused(ReplicaError)
    /// Members have still to say that they are there.
    case undecided
  }

  /// What becomes of the change that is next in the queue.
  ///
  /// The quorum that the change leaves must be there *now*. That a member was heard a moment ago says nothing of one that
  /// was killed since: removing another would then leave a cluster that can't even take the removal back. So the leader
  /// asks all members, and goes by who answers within an election time-out.
  private mutating func judgeNextChange() -> ChangeVerdict {
    let command = changes.queued[0].command
    let check = ReconfigurationCheck(
      cluster: cluster, settings: settings, activity: activity, peers: raft.peerStatus,
      persistedIndex: raft.persistedIndex, now: now)
    if settings.checksReconfiguration {
      if !check.hasEnoughStarted(for: command) { return .refused(.notEnoughStartedMembers) }
      if let quorum = check.quorumLeft(by: command) {
        let ping = changes.queued[0].ping ?? (raft.pingPeers(), now, raft.commit)
        changes.queued[0].ping = ping
        var answered = raft.peersThatAnswered(ping: ping.number) + [identity.member]
        if case .removeMember = command {
          // A member that is repairing itself answers too, but can't stand in for the copy that is being removed.
          for peer in check.peers where peer.match < ping.commit { answered.removeAll { $0 == peer.id } }
        }
        if quorum.members.count(where: answered.contains) < quorum.size {
          return now >= ping.sentAt.advanced(by: settings.electionTimeout) ? .refused(.unhealthy) : .undecided
        }
      }
    }
    return check.refusal(of: command).map { .refused($0) } ?? .allowed
  }

  /// Proposes the changes that wait, in order, as far as it may.
  mutating func proposeChanges() {
    while role == .leader, let next = changes.queued.first {
      // The checks read what was applied, so everything proposed before must be.
      guard lastChange <= raft.applied, leadsWithAppliedTerm else { return }
      switch judgeNextChange() {
      case .undecided: return  // Again when members have answered, or at the next tick.
      case .refused(let error):
        changes.queued.removeFirst()
        next.refuse(error, into: &effects)
        continue
      case .allowed: break
      }
      let outcome: ProposalOutcome
      if let step = raftStep(of: next.command) {
        outcome = raft.propose(MembershipChange([step], context: next.command.encode()))
      } else {
        outcome = raft.propose([next.command.encode()])
      }
      switch outcome {
      case .accepted(let index, let term):
        changes.queued.removeFirst()
        lastChange = index
        changes.accept(next, at: index, term: term, into: &effects)
      case .refused(.membershipChangePending), .refused(.tooMuchUncommitted):
        return  // Again at the next tick.
      case .refused(.invalidMembershipChange):
        changes.queued.removeFirst()
        next.refuse(.unhealthy, into: &effects)
      case .refused(.transferringLeadership), .notLeader, .forwarded:
        changes.queued.removeFirst()
        next.refuse(.notLeader, into: &effects)
      }
    }
  }

  /// What a change means to Raft; nil where it doesn't matter who takes part.
  private func raftStep(of command: ClusterCommand) -> MembershipChange.Step? {
    switch command {
    case .publish, .setAlarm, .updateMember, .announceLevels, .tellRelease, .setLevel, .setHistory: nil
    case .addMember(let member): .addLearner(member.id)
    case .removeMember(let id): .remove(id)
    // A voter that has not caught up yet stays what it is in Raft.
    case .promoteMember(let id): .addVoter(id)
    }
  }

  /// Makes those voters of Raft too that were added as voters and have caught up.
  mutating func promoteMembersThatCaughtUp() {
    guard role == .leader, leadsWithAppliedTerm, lastChange <= raft.applied,
      raft.membership.voters.count < cluster.members.count
    else { return }
    for member in cluster.members
    where !member.isLearner && raft.membership.learners.contains(member.id) {
      guard let peer = raft.peerStatus.first(where: { $0.id == member.id }),
        peer.state == .replicate, activity.isConnected(member.id, at: now),
        raft.commit - peer.match <= ReplicaLimits.entriesBehindAtPromotion
      else { continue }
      if case .accepted(let index, _) = raft.propose(MembershipChange([.addVoter(member.id)])) {
        lastChange = index
      }
      return
    }
  }

  // MARK: Applying

  /// Applies a change on this member.
  mutating func applyChange(_ command: ClusterCommand) {
    let before = cluster
    cluster.apply(command)
    guard cluster != before else { return }
    statusChanged = true
    store.refusals = cluster.refusals
    if cluster.members != before.members || cluster.level != before.level { membersChanged() }
    if case .promoteMember = command, role == .leader { counters.learnersPromoted += 1 }
    if case .setAlarm(let alarm, isActive: false, _) = command, alarm.kind == .noSpace {
      quotaAlarm.pause(at: now)
    }
  }

  /// Tells the transport who there is. Also after a snapshot from the leader replaced the state.
  mutating func membersChanged() {
    effects.members = ClusterRoster(
      members: cluster.members, removed: cluster.removed, level: cluster.level)
    if cluster.removed.contains(identity.member), removedAt == nil {
      // The others should hear that the change is committed, and clients what became of their calls.
      removedAt = now
      effects.warnings.append("this member has been removed from the cluster; it is stopping")
    }
  }

  /// Another member says that this one was removed.
  public mutating func removedFromCluster() {
    if removedAt == nil { removedAt = now }
  }

  mutating func stopIfRemoved() {
    guard let removedAt, now >= removedAt.advanced(by: settings.electionTimeout) else { return }
    fail(ReplicaFailure.removed)
  }
}

extension ReplicaFailure {
  /// Not a failure of the member: an operator took it out of the cluster.
  public static let removed = ReplicaFailure(
    "the member has been permanently removed from the cluster; to use this machine again, add it as a new "
      + "member and start it with a new data directory", isRemoval: true)

  public init(_ description: String, isRemoval: Bool) {
    self.init(description)
    self.isRemoval = isRemoval
  }
}
