import Primitives

// When histories meet
// ===================
//
// Members of different histories (`ClusterHistory`) refuse each other. What remains to decide is whether one of them
// stops. A cluster that serves with a quorum never does. A member trusts only what it finds when it dials the address
// that its own log has for a peer, since anybody can call.
//
// | a member finds | it |
// |---|---|
// | a successor of its history, while it has a leader and a quorum | goes on, and remembers that it has *outlived* it |
// | a successor, and has had no leader since its start | talks to nobody for a moment, and then stands down |
// | a successor, and has lost its quorum | stands down, unless the quorum returns in time |
// | other histories at a majority of the voters' addresses | stops, since it can never have a quorum |
// | that it has run before, while its log is empty | stands down, since it has lost votes and entries |
// | that its cluster has it at another address | asks there, and stands down if another process answers in its name |
// | a leader in an earlier term than its last entry's | keeps away, and asks that leader for proof of a quorum |
//
// A successor is a descendant, or a restored or forced cluster that serves where a peer used to run.
//
// A peer of the member's own history that serves, or has outlived the successor, keeps the member from standing down.
//
// Two calls count, since a lone member has no address to dial. One comes from a serving cluster, to a founder that it
// has seen run and that has never served with a peer: that founder has lost its disk, and begun again from its flags.
// The other comes from an unknown member of the same history, to a copy that has just been put in place: that copy is
// from before its cluster grew. A call from a successor says the same, but counts only right after the start, since a
// test cluster with a wrong address may call too.
//
// What is left out: threads, clocks and I/O, which belong to `HistoryKeeper` and to the simulator.

/// Decides which peers a member talks to, and when it gives way to another history. See the essay above.
public struct HistoryGuard: Sendable {
  /// The first bytes that a member has exchanged with a peer.
  public struct Meeting: Sendable {
    /// The member that was dialled, or the one that the caller says it is.
    public var peer: NodeID
    /// Nil for a peer of an earlier release.
    public var standing: MemberStanding?
    public var isDialled: Bool
    /// False for an address that a caller once gave, and that the member list lacks. Anybody may be there by now.
    public var isAtListedAddress: Bool = true
    /// The peer's URLs in the log, if they were dialled. After a salvage they may be ones that the peer has left.
    public var loggedURLs: [String]?
    /// Whether the hello had the id of the member that it reached. Without a standing, it must have had the cluster's
    /// too.
    public var isAddressed: Bool
    /// Whether the two have different `FoundingMark`s.
    public var isFoundedOtherwise: Bool

    public init(peer: NodeID, standing: MemberStanding?, isDialled: Bool, isAddressed: Bool, isFoundedOtherwise: Bool) {
      (self.peer, self.standing, self.isDialled) = (peer, standing, isDialled)
      (self.isAddressed, self.isFoundedOtherwise) = (isAddressed, isFoundedOtherwise)
    }
  }

  public enum Admission: Sendable, Equatable {
    /// The histories are no obstacle.
    case admitted
    /// With the reason.
    case refused(String)
    /// The caller is of an earlier release, which stands down only if it hears that it was removed.
    case removed
  }

  /// Why the member must stop.
  public enum Verdict: Sendable, Equatable {
    case replaced(by: ClusterHistory, at: NodeID)
    /// Most voters are in other histories. Nil if they have no id to show.
    case outnumbered(by: ClusterHistory?)
    /// The member has founded a cluster alone, but belongs to one that serves.
    case foundedAgain(beside: ClusterHistory)
    /// The member's log is empty, but its cluster has seen it run.
    case wiped
    /// The member's files are a copy from before its cluster had other members.
    case outgrown
    /// Another process runs as this member, at the URL that the cluster has for it.
    case superseded(at: String)

    /// The id of the history that the member stands down to, or zero for its own. Nil if the member only stops, and
    /// looks again at its next start.
    public var successor: UInt64? {
      switch self {
      case .replaced(let other, _), .foundedAgain(let other): other.id
      case .outnumbered(let other): other?.id
      case .wiped, .outgrown, .superseded: 0
      }
    }

    /// Whether the successor began by removing `member`.
    public func removes(_ member: NodeID) -> Bool {
      if case .replaced(let successor, _) = self { successor.leftBehind.contains(member) } else { false }
    }
  }

  /// How long a returning member waits for a peer that has kept serving: a few of that peer's attempts to dial.
  static let returnTimeout: Duration = .seconds(2)
  /// For how long after its start a lone copy gives way to a successor that calls.
  private static let successorsCallTimeout: Duration = .seconds(5)
  /// How many election timeouts a member that has served waits for its quorum.
  private static let electionsForQuorum: Int = 10
  /// How long a peer counts as foreign after it was last met. A peer that is refused dials twice a second.
  private static let foreignMemory: Duration = .seconds(10)
  /// How many foreign peers are remembered, since callers choose their ids.
  private static let mostForeignPeers: Int = 64

  private struct Challenge {
    let successor: ClusterHistory
    let peer: NodeID
    let deadline: Instant
    /// Whether the member has had no leader since its start. It then forms no quorum with others that return.
    let isReturning: Bool
  }

  private let identity: ClusterIdentity
  private let electionTimeout: Duration
  private let hasEmptyLog: Bool
  private let process: UInt64
  /// The shell saves this whenever it has changed.
  public private(set) var history: ClusterHistory
  /// Once set, it stays, and the member admits nobody.
  public private(set) var verdict: Verdict?
  private var status: ReplicaStatus = ReplicaStatus()
  /// The newest member list, never one of the earlier lists that a member passes through while it catches up.
  private var members: [ClusterMember]
  private var now: Instant = .origin
  /// The time of the first `observe`.
  private var start: Instant?
  /// Whether the member's cluster has ever had another member.
  private var hasHadPeers: Bool
  /// Whether the files may be a copy, and name no peer. The member then gives peers a moment to call before it serves.
  public private(set) var isLoneCopy: Bool
  /// The members that the log had removed at the start.
  private let removed: Set<NodeID>
  /// The members that this one has dialled, and is connected to.
  private var connected: Set<NodeID> = []
  /// The members at whose addresses the last answer came from a related history.
  private var foreignMembers: Set<NodeID> = []
  private var foreignPeers: [NodeID: Instant] = [:]
  private var challenge: Challenge?
  private var suspicion: (peer: NodeID, lastTerm: Term)?
  private var otherURL: String?
  private var warnings: [ReplicaWarning] = []

  /// - Parameters:
  ///   - hasEmptyLog: see `RecoveredReplica.hasEmptyLog`.
  ///   - removed: the cluster's former members.
  ///   - process: see `MemberStanding.process`.
  public init(
    _ identity: ClusterIdentity, history: ClusterHistory, members: [ClusterMember], hasEmptyLog: Bool,
    removed: Set<NodeID> = [], isLoneCopy: Bool = false, process: UInt64, electionTimeout: Duration
  ) {
    (self.identity, self.history, self.members) = (identity, history, members)
    (self.hasEmptyLog, self.process, self.electionTimeout) = (hasEmptyLog, process, electionTimeout)
    (self.removed, self.isLoneCopy, hasHadPeers) = (removed, isLoneCopy, !removed.isEmpty || members.count > 1)
  }

  /// Whether the member reads its peers' messages.
  public var isOpen: Bool { verdict == nil && challenge?.isReturning != true }

  public var foreignPeerCount: Int { foreignPeers.count }

  public func standing(for peer: NodeID) -> MemberStanding {
    var standing: MemberStanding = MemberStanding(identity, history: history)
    standing.servingTerm = status.leader == nil ? nil : status.term
    (standing.lastTerm, standing.isUndecided) = (status.lastTerm, !isOpen)
    let listed: ClusterMember? = members.first { $0.id == peer }
    (standing.knowsPeerStarted, standing.process) = (listed?.name.isEmpty == false, process)
    if status.isReady, status.leader != nil { standing.peerURL = listed?.peerURLs.first ?? "" }
    standing.ownURL = members.first { $0.id == identity.member }?.peerURLs.first ?? ""
    return standing
  }

  /// Whether to believe a peer that says this member was removed. A copy that an earlier release has forced into a
  /// cluster of its own says so too, but a member that was really removed soon has no leader.
  public func believesRemoval(from standing: MemberStanding?) -> Bool { standing != nil || status.leader == nil }

  public mutating func takeWarnings() -> [ReplicaWarning] { exchange(&warnings, with: []) }

  /// A peer whose leader's term is below `lastTerm`, that of this member's last entry. Either that leader is deposed
  /// and will soon notice, or the majority has lost what this member has. A barrier in a term below `lastTerm` proves
  /// the loss.
  public mutating func takeSuspicion() -> (peer: NodeID, lastTerm: Term)? { suspicion.take() }

  /// A URL that a serving peer has for this member, and that the member's own log lacks. Either the member was moved
  /// while it was down, or a copy has taken its place. Ask there, and call `found`.
  public mutating func takeOtherURL() -> String? { otherURL.take() }

  // MARK: Events

  /// A member has shown its standing at the URL of `takeOtherURL`.
  public mutating func found(_ other: MemberStanding, at url: String) {
    guard other.identity == identity, other.process != process, other.history.isSame(as: history) else { return }
    verdict = verdict ?? .superseded(at: url)
  }

  /// Call this before each of the other events, and now and then.
  public mutating func observe(_ status: ReplicaStatus, now: Instant) {
    (self.status, self.now, start) = (status, now, start ?? now)
    if status.isReady {
      history.follow(logged: status.history)
      members = status.members
    }
    if members.count > 1 { (hasHadPeers, isLoneCopy) = (true, false) }
    foreignPeers = foreignPeers.filter { $0.value.advanced(by: Self.foreignMemory) > now }
    foreignMembers.formIntersection(foreignPeers.keys)
    settleChallenge()
  }

  public mutating func connectionEnded(to peer: NodeID) { connected.remove(peer) }

  public mutating func meet(_ meeting: Meeting) -> Admission {
    guard verdict == nil else { return .refused("member \(identity.member) is stopping") }
    let own: MemberStanding = standing(for: meeting.peer)
    let isShared: Bool = meeting.standing.map(own.sharesHistory) ?? !history.leftBehind.contains(meeting.peer)
    guard isShared, !meeting.isFoundedOtherwise else { return refuse(meeting, own: own) }
    if isLoneCopy, meeting.peer != identity.member, !removed.contains(meeting.peer),
      meeting.isAddressed || meeting.standing.map(listsThisAddress) == true
    {
      verdict = .outgrown
      return .refused("member \(identity.member) is a copy from before its cluster grew")
    }
    // The peer that this member's flags name may have been replaced since, by a member with another id.
    if hasEmptyLog, !hasServed, meeting.standing?.knowsPeerStarted == true,
      meeting.isAddressed || meeting.isDialled && meeting.standing?.servingTerm != nil
    {
      if meeting.isAddressed, let other = meeting.standing { history.merge(other.history) }
      verdict = .wiped
      return .refused("member \(identity.member) has already been bootstrapped, and has lost its data")
    }
    // Other checks refuse a wrong address, and a stranger must not teach this member its history.
    guard meeting.isAddressed else { return .admitted }
    foreignPeers[meeting.peer] = nil
    if meeting.isDialled { foreignMembers.remove(meeting.peer) }
    if let other = meeting.standing, let reason = postponement(of: meeting, other, own: own) { return .refused(reason) }
    guard isOpen else { return .refused("member \(identity.member) is deciding whether its cluster was replaced") }
    if meeting.isDialled { connected.insert(meeting.peer) }
    return .admitted
  }

  // MARK: Peers of the same history

  /// Learns from a peer, and says why the two can't talk yet; nil if they can.
  private mutating func postponement(of meeting: Meeting, _ other: MemberStanding, own: MemberStanding) -> String? {
    history.merge(other.history)
    if let challenge {
      if other.servingTerm != nil, !other.isUndecided, challenge.isReturning { outlive(challenge.successor) }
      if meeting.isDialled, meeting.peer == challenge.peer { self.challenge = nil }
      settleChallenge()
    }
    if meeting.isDialled, !other.peerURL.isEmpty,
      members.contains(where: { $0.id == identity.member && !$0.peerURLs.contains(other.peerURL) })
    {
      otherURL = other.peerURL
    }
    if other.isUndecided { return "member \(meeting.peer) is deciding whether its cluster was replaced" }
    let isAhead: Bool = own.isAhead(of: other)
    guard isAhead || other.isAhead(of: own) else { return nil }
    if isAhead, meeting.isDialled { suspicion = (meeting.peer, own.lastTerm) }
    return "member \(isAhead ? identity.member : meeting.peer) has entries of a later term than the leader's"
  }

  // MARK: Peers of other histories

  private mutating func refuse(_ meeting: Meeting, own: MemberStanding) -> Admission {
    let other: MemberStanding? = meeting.standing
    // The data at a peer's own URL has been replaced since that peer ran, so it is newer than this member's.
    let hasTakenAddress: Bool =
      meeting.isDialled && own.knowsPeerStarted
      && members.contains { $0.id == meeting.peer && $0.peerURLs.contains(other?.ownURL ?? "") }
    // Any other peer is a cluster at a wrong address, of which the transport warns as etcd does.
    let isRelated: Bool = hasTakenAddress || other.map(own.isRelated) ?? true
    if other == nil, !meeting.isDialled, history.replacesAncestors, history.leftBehind.contains(meeting.peer) {
      return .removed
    }
    let reason: String =
      "member \(identity.member) is in \(history), and its peer \(other?.identity.member ?? meeting.peer) in "
      + (other.map { "\($0.history)" } ?? "another history")
    let isListed: Bool =
      meeting.isAtListedAddress
      && members.contains { $0.id == meeting.peer && $0.peerURLs == meeting.loggedURLs ?? $0.peerURLs }
    if isRelated, isListed || !meeting.isDialled { report(meeting.peer, reason) }
    if meeting.isDialled {
      guard isListed else { return .refused(reason) }
      if isRelated { foreignMembers.insert(meeting.peer) } else { foreignMembers.remove(meeting.peer) }
      if let other, other.replaces(own, hasTakenAddress: hasTakenAddress) {
        meetSuccessor(other.history, at: meeting.peer)
      }
      if isMajority(foreignMembers) {
        verdict = .outnumbered(by: history.id != 0 && other?.history.id != 0 ? other?.history : nil)
      }
    } else if let other, meeting.isAddressed || listsThisAddress(other) {
      if contradictsFounding(other) {
        verdict = hasHadPeers ? .wiped : .foundedAgain(beside: other.history)
      } else if outgrowsCopy(other) {
        verdict = .outgrown
      }
    }
    return .refused(reason)
  }

  private mutating func report(_ peer: NodeID, _ reason: String) {
    guard foreignPeers[peer] != nil || foreignPeers.count < Self.mostForeignPeers,
      foreignPeers.updateValue(now, forKey: peer) == nil
    else { return }
    warnings.append(
      ReplicaWarning("the cluster has split, and the two sides exchange nothing: {reason}", ["reason": reason]))
  }

  /// Whether a cluster with this one's id has a member at this member's URL. A founder that was replaced has a new id
  /// there.
  private func listsThisAddress(_ other: MemberStanding) -> Bool {
    other.identity.cluster == identity.cluster
      && members.contains { $0.id == identity.member && $0.peerURLs.contains(other.peerURL) }
  }

  private func contradictsFounding(_ other: MemberStanding) -> Bool {
    history.cause == .founding && (!hasHadPeers || hasEmptyLog && !hasServed) && other.servingTerm != nil
      && other.knowsPeerStarted && !other.history.descends(from: history) && !history.hasOutlived(other.history)
  }

  private func outgrowsCopy(_ other: MemberStanding) -> Bool {
    isLoneCopy && now < (start ?? now).advanced(by: Self.successorsCallTimeout) && other.knowsPeerStarted
      && other.history.replacesAncestors && other.history.descends(from: history) && !history.hasOutlived(other.history)
  }

  private mutating func meetSuccessor(_ successor: ClusterHistory, at peer: NodeID) {
    guard challenge == nil, !history.hasOutlived(successor) else { return }
    let timeout: Duration = hasServed ? electionTimeout * Self.electionsForQuorum : Self.returnTimeout
    challenge = Challenge(
      successor: successor, peer: peer, deadline: now.advanced(by: timeout), isReturning: !hasServed)
    settleChallenge()
  }

  private mutating func settleChallenge() {
    guard let challenge else { return }
    // A leader is remembered for a while after it has gone, so the connections must bear it out.
    if !challenge.isReturning, status.leader != nil, isMajority(connected.union([identity.member])) {
      outlive(challenge.successor)
    }
    if history.hasOutlived(challenge.successor) || !members.contains(where: { $0.id == challenge.peer }) {
      self.challenge = nil
    } else if now >= challenge.deadline {
      verdict = verdict ?? .replaced(by: challenge.successor, at: challenge.peer)
    }
  }

  private mutating func outlive(_ successor: ClusterHistory) {
    history.outlive(successor.id)
    warnings.append(
      ReplicaWarning(
        "{successor} was meant to replace this cluster, which has kept its quorum and goes on; stop one of the two",
        ["successor": successor]))
  }

  private var hasServed: Bool { status.counters.leaderChanges > 0 }

  private func isMajority(_ ids: Set<NodeID>) -> Bool {
    let voters: [ClusterMember] = members.filter { !$0.isLearner }
    return voters.count { ids.contains($0.id) } > voters.count / 2
  }
}
