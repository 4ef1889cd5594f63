import Persistence
import Primitives
import Raft

// The history that a member starts in: see `ClusterHistory`.

extension RecoveredReplica {
  /// What a member whose log has lost entries does before it starts.
  public enum Loss: Sendable, Equatable {
    /// It has no peers, and begins a new history.
    case alone
    /// A majority of the peers may replace its files. If none answers, the member goes on, and waits for one like any
    /// voter.
    case amongPeers
    /// Its log has forgotten the peers, so it would elect itself. It must wait until a majority of them replaces its
    /// files.
    case forgotPeers
  }

  /// The history of the member's files. Blocks.
  ///
  /// - Parameters:
  ///   - saved: what `HistoryFiles` has for this member.
  ///   - drawn: a random id, which a member takes that has no peers to agree with.
  public func history(saved: ClusterHistory?, drawn: UInt64, disk: ReplicaDisk) -> ClusterHistory {
    // A member that joins begins as a learner.
    let isFounder: Bool = isNew && raftStart.snapshot.membership.isVoter(disk.identity.member)
    // Files that a new member finds are left from another one.
    var history: ClusterHistory = (isNew ? nil : saved) ?? ClusterHistory(isFounder ? .founding : .unknown)
    // Only a member that has caught up saves its position. Any other may have the id of an ancestor in its log.
    if history.id == 0, let position = lastPosition(on: disk) {
      history.follow(logged: state(through: max(position.index, raftStart.hardState.commit)).cluster.history)
    }
    if history.id == 0, !isRepairing, roster.members.map(\.id) == [disk.identity.member] { history.id = drawn }
    return history
  }

  /// Nil if the log has lost nothing. Blocks.
  ///
  /// - Parameter isSalvaged: whether `util salvage` has cut the log. A log that has forgotten its peers shows that
  ///   itself.
  public func loss(in history: ClusterHistory, isSalvaged: Bool, disk: ReplicaDisk) -> Loss? {
    guard !isRepairing else { return nil }
    let (own, logged): (NodeID, (cluster: ClusterState, membership: Membership)) = (disk.identity.member, state())
    let later: ClusterPosition? = positionBeyondLog(on: disk)
    let peers: [ClusterMember] = (later?.members ?? logged.cluster.members).filter {
      $0.id != own && !history.leftBehind.contains($0.id)
    }
    if logged.membership.voters == [own], later != nil, peers.contains(where: { !$0.isLearner }) { return .forgotPeers }
    return !isSalvaged ? nil : peers.isEmpty ? .alone : .amongPeers
  }

  /// The other members that the log or the saved member list names, except those left behind earlier. Blocks.
  public func peers(in history: ClusterHistory, disk: ReplicaDisk) -> [ClusterMember] {
    let logged: [ClusterMember] = state().cluster.members
    let later: [ClusterMember] = positionBeyondLog(on: disk)?.members ?? []
    return (later + logged.filter { member in !later.contains { $0.id == member.id } }).filter {
      $0.id != disk.identity.member && !history.leftBehind.contains($0.id)
    }
  }

  /// Begins a new history, whose only member is this one. Blocks.
  ///
  /// - Parameter replacesParent: false if `parent` is known to serve.
  /// - Returns: the history, and the members that were removed.
  public mutating func fork(
    _ parent: ClusterHistory, by cause: ClusterHistory.Cause, id: UInt64, replacesParent: Bool, disk: ReplicaDisk
  ) throws -> (history: ClusterHistory, removed: [ClusterMember]) {
    try checkIsWhole()
    let history: ClusterHistory = parent.forked(
      cause, id: id, by: disk.identity.member, leaving: peers(in: parent, disk: disk).map(\.id),
      replacesAncestors: replacesParent)
    // The file comes first. With the new log and the old file, the member would refuse its former peers as
    // removed.
    try HistoryFiles(in: disk.directory, on: disk.fileSystem).begin(history, of: disk.identity)
    return (history, try standAlone(disk.identity, history: id, disk: disk))
  }

  /// The members at the end of the log, or those that the member saved later if the log has lost entries. Unlike
  /// `roster`, this has none that the log removes. Blocks.
  public func newestMembers(on disk: ReplicaDisk) -> [ClusterMember] {
    // A forced member has left behind what it saved before.
    let logged: [ClusterMember] = state().cluster.members
    return logged.count == 1 ? logged : positionBeyondLog(on: disk)?.members ?? logged
  }

  /// Whether the cluster has removed a member.
  public var hasHadPeers: Bool { !state().cluster.removed.isEmpty }

  /// Whether the log names no other member.
  public func isAlone(_ member: NodeID) -> Bool {
    let (cluster, membership): (ClusterState, Membership) = state()
    return membership == Membership(voters: [member]) && cluster.members.allSatisfy { $0.id == member }
  }

  /// The members as the snapshot and the log through `last` name them, committed or not.
  func state(through last: LogIndex = LogIndex(.max)) -> (cluster: ClusterState, membership: Membership) {
    var (known, membership): (ClusterState, Membership) = (cluster, raftStart.snapshot.membership)
    for entry in raftStart.entries where entry.index <= last {
      if let command = ClusterCommand.carried(by: entry) { known.apply(command) }
      if entry.kind == .membership, let change = try? MembershipEntry.decode(entry.payload) {
        membership = change.membership
      }
    }
    return (known, membership)
  }

  private func positionBeyondLog(on disk: ReplicaDisk) -> ClusterPosition? {
    lastPosition(on: disk).flatMap { $0.index > wal.lastIndex ? $0 : nil }
  }

  private func lastPosition(on disk: ReplicaDisk) -> ClusterPosition? {
    let position: ClusterPosition? = try? ClusterPosition.read(.members, in: disk.directory, on: disk.fileSystem)
    return !isNew && position?.identity == disk.identity ? position : nil
  }
}
