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
    // The leader must check a promotion before it proposes it.
    if let command = announcer.promotion(in: cluster, now: now) {
      effects.sends.append((leader, .clusterRequest(id: 0, command: command.encode())))
    }
  }

  mutating func announceAttributes() { forward(announcer.attributes(in: cluster, now: now)) }

  private mutating func forward(_ command: ClusterCommand?) {
    if let command { _ = raft.forward([command.encode()], context: 0) }
  }

  /// Raises the cluster's feature level to the highest one that all members support.
  private mutating func raiseLevel() {
    guard role == .leader, leadsWithAppliedTerm, lastChange <= raft.applied,
      let common = cluster.commonLevel, common > cluster.level, settings.levels.contains(common)
    else { return }
    if case .accepted(let index, _) = raft.propose([ClusterCommand.setLevel(common).encode()]) {
      lastChange = index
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
