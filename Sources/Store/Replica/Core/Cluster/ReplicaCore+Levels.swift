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

  /// Raises the cluster's level to what all members know.
  private mutating func raiseLevel() {
    guard role == .leader, leadsWithAppliedTerm, lastChange <= raft.applied,
      let common = cluster.commonLevel, common > cluster.level, settings.levels.contains(common)
    else { return }
    if case .accepted(let index, _) = raft.propose([ClusterCommand.setLevel(common).encode()]) {
      lastChange = index
    }
  }

  /// Stops where the cluster has left this release behind. Also after a snapshot from the leader.
  mutating func stopIfLevelIsUnknown() {
    guard cluster.level > settings.levels.upperBound,
      let refusal = settings.levels.refusal(of: cluster.level)
    else { return }
    // One that was removed gets the log for a while yet, and may hear that the others have risen without it.
    fail(cluster.removed.contains(identity.member) ? .removed : refusal)
  }
}
