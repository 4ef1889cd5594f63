import MVCC
import Primitives
import Raft

// Members' announcements and the feature level that follows from them: see `FeatureLevel`.

extension ReplicaCore {
  /// Sends the announcements that are due, and raises the level if they allow it.
  mutating func announce() {
    guard let leader else { return }
    announceAttributes()
    forward(announcer.levels(in: cluster, term: raft.term, now: now))
    raiseLevel()
    forward(announcer.release(in: cluster, now: now))
    if catchUp.isReady { forward(announcer.history(in: cluster, now: now)) }
    // The leader must check a promotion before it proposes it.
    if let command = announcer.promotion(in: cluster, now: now) {
      effects.sends.append((leader, .clusterRequest(id: 0, command: command.encode())))
    }
  }

  /// A published member with an empty log counts as wiped (`HistoryGuard`), so the first entry must be on the disk.
  mutating func announceAttributes() {
    if let emptyLogEnd, raft.persistedIndex <= emptyLogEnd { return }
    forward(announcer.attributes(in: cluster, now: now))
  }

  private mutating func forward(_ command: ClusterCommand?) {
    if let command { _ = raft.forward([command.encode()], context: 0) }
  }

  /// The highest feature level that all members support, if that is above the cluster's.
  public var pendingLevel: FeatureLevel? {
    cluster.reachableLevel(settings).flatMap { $0 > cluster.level && settings.levels.contains($0) ? $0 : nil }
  }

  private mutating func raiseLevel() {
    guard role == .leader, leadsWithAppliedTerm, lastChange <= raft.applied,
      settings.upgradeHold == .zero || cluster.level == .first, !awaitsFounders, let level = pendingLevel
    else { return }
    if case .accepted(let index, _) = raft.propose([ClusterCommand.setLevel(level).encode()]) {
      lastChange = index
    }
  }

  /// Whether a member that has announced nothing is there, or may be about to start.
  private var awaitsFounders: Bool {
    let isEarly: Bool = now < announcer.leaderKnownAt.advanced(by: settings.electionTimeout * 2)
    return cluster.unstarted.contains { isEarly || activity.isConnected($0, at: now) }
  }

  /// Asks the leader to raise the cluster to `pendingLevel`. Nobody answers: the status shows the new level.
  public mutating func finalizeUpgrade() {
    guard let leader, let level = pendingLevel else { return }
    // The leader checks the level again, since a member may have gone back meanwhile.
    let command: [UInt8] = ClusterCommand.setLevel(level).encode()
    if role == .leader {
      receiveClusterRequest(id: 0, command: command, from: leader)
    } else {
      effects.sends.append((leader, .clusterRequest(id: 0, command: command)))
    }
  }

  /// Stops the member if the cluster's feature level is higher than this release supports. Also called after installing
  /// a snapshot from the leader.
  mutating func stopIfLevelIsUnknown() {
    guard cluster.level > settings.levels.upperBound,
      let refusal = settings.levels.refusal(of: cluster.level)
    else { return }
    // A removed member still receives the log for a while, and may see the remaining members raise the level.
    fail(cluster.removed.contains(identity.member) ? .removed : refusal)
  }
}
