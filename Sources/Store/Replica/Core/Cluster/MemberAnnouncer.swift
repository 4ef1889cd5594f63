import Primitives
import Raft

/// Decides what this member announces to the cluster: its name and client URLs, its feature levels, its release, an id
/// for the history, and its request to be promoted.
///
/// Nobody answers an announcement. The member repeats each after an election time-out, until the applied state shows it.
/// Each method returns the command that is due, or nil. Call them only while there is a leader.
struct MemberAnnouncer {
  private let member: NodeID
  private let settings: ReplicaSettings
  private var nextAttributes = Instant.origin
  private var nextLevels = Instant.origin
  private var nextRelease = Instant.origin
  private var nextPromotion = Instant.origin
  private var nextHistory: Instant = .origin
  /// When the leader last changed.
  private(set) var leaderKnownAt: Instant = .origin
  /// The term of the last applied entry that announced this member's levels.
  private var levelsTerm: Term?

  init(member: NodeID, settings: ReplicaSettings) {
    self.member = member
    self.settings = settings
  }

  /// Announcements may have been lost with the old leader.
  mutating func leaderChanged(at now: Instant) {
    nextAttributes = now
    nextLevels = now
    nextRelease = now
    (nextHistory, leaderKnownAt) = (now, now)
  }

  mutating func applied(_ command: ClusterCommand, term: Term) {
    if case .announceLevels(member, settings.levels) = command { levelsTerm = term }
  }

  /// The command that publishes the member's name and client URLs. The member keeps checking them, because an
  /// announcement from an earlier run may be applied after the current one.
  mutating func attributes(in cluster: ClusterState, now: Instant) -> ClusterCommand? {
    guard now >= nextAttributes else { return nil }
    nextAttributes = now.advanced(by: settings.electionTimeout)
    return isPublished(in: cluster) ? nil : .publish(id: member, name: settings.name, clientURLs: settings.clientURLs)
  }

  /// Whether the cluster knows this member by its present name and client URLs.
  func isPublished(in cluster: ClusterState) -> Bool {
    guard let own = cluster.member(member) else { return false }
    return own.name == settings.name && own.clientURLs == settings.clientURLs
  }

  /// While the cluster is below this member's level, each new leader gets the levels again: it may have missed them.
  mutating func levels(in cluster: ClusterState, term: Term, now: Instant) -> ClusterCommand? {
    guard now >= nextLevels, settings.levels.upperBound > .first else { return nil }
    let isKnown = cluster.levels(of: member) == settings.levels
    let isHeard = levelsTerm == term || cluster.level >= settings.levels.upperBound
    if isKnown && isHeard { return nil }
    nextLevels = now.advanced(by: settings.electionTimeout)
    return .announceLevels(id: member, settings.levels)
  }

  /// The member announces its release only once all members can decode that command.
  mutating func release(in cluster: ClusterState, now: Instant) -> ClusterCommand? {
    guard cluster.level >= .releases, now >= nextRelease, !settings.release.isEmpty else { return nil }
    let own = MemberRelease(member: member, release: settings.release)
    guard cluster.member(member) != nil, !cluster.releases.contains(own) else { return nil }
    nextRelease = now.advanced(by: settings.electionTimeout)
    return .tellRelease(own)
  }

  /// Every member proposes its id, since the leader may be of a release that proposes none. The first in the log
  /// counts.
  mutating func history(in cluster: ClusterState, now: Instant) -> ClusterCommand? {
    guard cluster.history == 0, cluster.level >= .archive, settings.historyID != 0, now >= nextHistory else {
      return nil
    }
    nextHistory = now.advanced(by: settings.electionTimeout)
    return .setHistory(settings.historyID, replacing: 0)
  }

  /// The leader refuses the promotion until this learner has caught up.
  mutating func promotion(in cluster: ClusterState, now: Instant) -> ClusterCommand? {
    guard settings.asksForPromotion, now >= nextPromotion, cluster.member(member)?.isLearner == true else { return nil }
    nextPromotion = now.advanced(by: settings.electionTimeout)
    return .promoteMember(member)
  }
}
