import Persistence
import Primitives
import Raft

/// Decides from a member's files and flags in which history it starts: see `ClusterHistory`.
public struct HistoryStartPlan: Sendable {
  /// What the member does before it serves.
  public enum Step: Sendable, Equatable {
    case proceed
    /// The member begins a new history alone.
    case fork(ClusterHistory.Cause)
    /// The log has lost entries, and a majority of the peers may replace the member's files. The member must wait
    /// for that majority, because its vote could elect a leader that lacks the entries. Only one of two voters needn't:
    /// the other has every committed entry, and nobody leads without that one's vote. It goes on once the other runs.
    case rejoin(mustWait: Bool)
  }

  /// How many terms `skipTerms` passes over: more than a cluster has between a copy and its use.
  public static let skippedTerms: ClosedRange<UInt64> = 1_000...1_000_000

  /// The history of the member's files.
  public let history: ClusterHistory
  /// The other members that the log or the saved member list names, except those left behind earlier.
  public let peers: [ClusterMember]
  /// The member's URL in its log, if its flags have another. It has moved, or it is a copy and the original runs there.
  /// Unless the member is forced, that must be found out before `step` changes a file.
  public let formerURL: String?
  public let step: Step
  /// The last entry of the member's log.
  public let lastIndex: LogIndex
  /// Whether the files may be a copy from before terms that their cluster has since had. Unless a majority of the peers
  /// still serves, the member then calls `skipTerms`.
  public private(set) var mayRepeatTerms: Bool
  /// The newest member list. Unlike `RecoveredReplica.roster`, it has no member that the log removes.
  private var members: [ClusterMember]
  private var removed: [NodeID]
  private var isLoneCopy: Bool
  private let hasEmptyLog: Bool
  private let identity: ClusterIdentity

  /// Reads the member's small files, and walks its log. Blocks.
  ///
  /// - Parameters:
  ///   - saved: what `HistoryFiles` has for this member.
  ///   - drawn: a random id, which a member takes that has no peers to agree with.
  ///   - isOriginal: whether the files are known to be no copy.
  public init(
    _ recovered: RecoveredReplica, disk: ReplicaDisk, saved: ClusterHistory?, drawn: UInt64, ownPeerURLs: [String],
    isForced: Bool, isOriginal: Bool
  ) throws(PersistenceError) {
    let (own, files): (NodeID, HistoryFiles) = (
      disk.identity.member, HistoryFiles(in: disk.directory, on: disk.fileSystem)
    )
    let (logged, membership): (ClusterState, Membership) = recovered.state()
    let position: ClusterPosition? = recovered.lastPosition(on: disk)
    // The saved member list is the newer one if the log has lost entries.
    let later: [ClusterMember]? = position.flatMap { $0.index > recovered.wal.lastIndex ? $0.members : nil }
    let history: ClusterHistory = recovered.history(of: own, saved: saved, position: position, drawn: drawn)
    func peers(among members: [ClusterMember]) -> [ClusterMember] {
      members.filter { $0.id != own && !history.leftBehind.contains($0.id) }
    }
    let newestPeers: [ClusterMember] = peers(among: later ?? logged.members)
    (self.history, lastIndex) = (history, recovered.wal.lastIndex)
    self.peers =
      newestPeers + peers(among: logged.members).filter { peer in !newestPeers.contains { $0.id == peer.id } }
    // A forced member has left behind what it saved before.
    members = logged.members.count == 1 ? logged.members : later ?? logged.members
    (removed, hasEmptyLog, identity) = (Array(logged.removed), recovered.hasEmptyLog, disk.identity)
    let mayBeCopy: Bool = !isOriginal && !recovered.hasEmptyLog && !recovered.isRepairing
    (mayRepeatTerms, isLoneCopy) = (mayBeCopy && !newestPeers.isEmpty, mayBeCopy && newestPeers.isEmpty)

    let forgotPeers: Bool = membership.voters == [own] && later != nil && newestPeers.contains { !$0.isLearner }
    let isSalvaged: Bool = try files.isSalvaged()
    let hasLostEntries: Bool = !recovered.isRepairing && (forgotPeers || isSalvaged)
    formerURL = isForced ? nil : members.first { $0.id == own }?.formerURL(beside: ownPeerURLs)
    if isForced, !recovered.isNew {
      // A flag that was left in place must not begin a history at every start.
      let isAlone: Bool = membership == Membership(voters: [own]) && logged.members.allSatisfy { $0.id == own }
      let hasStoodDown: Bool = try files.standDown() != nil
      step = isOriginal && isAlone && !hasLostEntries && !hasStoodDown ? .proceed : .fork(.forceNewCluster)
    } else if hasLostEntries {
      let voters: [NodeID] = (later ?? logged.members).filter { !$0.isLearner }.map(\.id)
      let isOneOfTwo: Bool =
        voters.count == 2 && voters.contains(own) && Set(voters) == Set(membership.voters) && !membership.isJoint
      step = newestPeers.isEmpty ? .fork(.salvage) : .rejoin(mustWait: !isOneOfTwo)
    } else {
      step = .proceed
    }
  }

  /// Begins a new history, whose only member is this one. Blocks.
  ///
  /// - Parameter replacesParent: false if `history` is known to serve.
  /// - Returns: the new history, and the members that were removed.
  public mutating func fork(
    _ recovered: inout RecoveredReplica, by cause: ClusterHistory.Cause, id: UInt64, replacesParent: Bool,
    disk: ReplicaDisk
  ) throws -> (history: ClusterHistory, removed: [ClusterMember]) {
    guard recovered.wal.lastIndex >= recovered.raftStart.repairIndex else {
      throw ReplicaFailure("its repair is unfinished, so it lacks acknowledged writes; choose another member")
    }
    let fork: ClusterHistory = history.forked(
      cause, id: id, by: identity.member, leaving: peers.map(\.id), replacesAncestors: replacesParent)
    // The file comes first. With the new log and the old file, the member would refuse its former peers as removed.
    try HistoryFiles(in: disk.directory, on: disk.fileSystem).begin(fork, of: identity)
    let removed: [ClusterMember] = try recovered.standAlone(in: id, disk: disk)
    let logged: ClusterState = recovered.state().cluster
    (members, self.removed, mayRepeatTerms, isLoneCopy) = (logged.members, Array(logged.removed), false, false)
    return (fork, removed)
  }

  /// Keeps a majority of copies from electing a leader in a term that their originals have had. Raft would take the two
  /// leaders' entries for the same ones, and an original that returns could win an election against those that serve.
  /// Blocks.
  ///
  /// - Parameter count: drawn from `skippedTerms`, since the same copies may be put back twice.
  public func skipTerms(of recovered: inout RecoveredReplica, count: UInt64, disk: ReplicaDisk) throws {
    let former: HardState = recovered.raftStart.hardState
    let hardState: HardState = HardState(term: Term(former.term.rawValue + count), vote: nil, commit: former.commit)
    try recovered.wal.completed(disk.perform(recovered.wal.append(hardState: hardState, entries: [])))
    recovered.raftStart.hardState = hardState
  }

  /// The guard of the member that now starts in `history`.
  public func makeGuard(in history: ClusterHistory, process: UInt64, electionTimeout: Duration) -> HistoryGuard {
    HistoryGuard(
      identity, history: history, members: members, hasEmptyLog: hasEmptyLog, removed: Set(removed),
      isLoneCopy: isLoneCopy,
      process: process, electionTimeout: electionTimeout)
  }
}

extension ClusterMember {
  /// The URL at which the peers dial this member, if its flags give only others.
  public func formerURL(beside ownPeerURLs: [String]) -> String? {
    Set(peerURLs).isDisjoint(with: ownPeerURLs) ? peerURLs.first : nil
  }
}

extension RecoveredReplica {
  fileprivate func history(of own: NodeID, saved: ClusterHistory?, position: ClusterPosition?, drawn: UInt64)
    -> ClusterHistory
  {
    // A member that joins begins as a learner.
    let isFounder: Bool = isNew && raftStart.snapshot.membership.isVoter(own)
    // Files that a new member finds are left from another one.
    var history: ClusterHistory = (isNew ? nil : saved) ?? ClusterHistory(isFounder ? .founding : .unknown)
    // Only a member that has caught up saves its position. Any other may have the id of an ancestor in its log.
    if history.id == 0, let position {
      history.follow(logged: state(through: max(position.index, raftStart.hardState.commit)).cluster.history)
    }
    if history.id == 0, !isRepairing, roster.members.map(\.id) == [own] { history.id = drawn }
    return history
  }

  fileprivate func lastPosition(on disk: ReplicaDisk) -> ClusterPosition? {
    let position: ClusterPosition? = try? ClusterPosition.read(.members, in: disk.directory, on: disk.fileSystem)
    return !isNew && position?.identity == disk.identity ? position : nil
  }
}
