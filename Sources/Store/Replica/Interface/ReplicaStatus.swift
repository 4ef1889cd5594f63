import MVCC
import Primitives

/// A member's state at one moment, published with each applied batch.
public struct ReplicaStatus: Sendable {
  public enum Role: UInt8, Sendable { case follower, candidate, leader, learner }

  public var role: Role = .follower
  public var term: Term = .zero
  public var leader: NodeID?
  /// Since when this member has known no leader; nil while it knows one, and before its first.
  public var leaderLostAt: Instant?
  public var commitIndex: LogIndex = .zero
  public var appliedIndex: LogIndex = .zero
  /// Last index in the log, committed or not.
  public var lastIndex: LogIndex = .zero
  /// The term of the entry at `lastIndex`.
  public var lastTerm: Term = .zero
  /// Equal on all members at equal `appliedIndex`.
  public var stateHash: UInt64 = 0
  /// The revision up to which compaction has removed what it makes unreadable; -1 before the first one.
  public var physicallyCompacted = Revision(-1)
  /// Bytes that the state takes: records, uncompacted history, leases.
  public var stateBytes: UInt64 = 0
  /// Nil without a memory budget.
  public var memory: MemoryStatus?
  public var members: [ClusterMember] = []
  /// The alarms that are raised, in order of their members.
  public var alarms: [Alarm] = []
  /// What this member refuses to its clients.
  public var restrictions: Restrictions = []
  /// Whether, since its start, this member has caught up with a leader and published its name and client URLs.
  public var isReady: Bool = false
  /// Whether this member's disk has no room for more of the log.
  public var isDiskFull = false
  /// Whether a snapshot from the leader has come whole and is about to replace this member's state.
  public var isLoadingSnapshot = false
  /// Whether this member has lost its files, and has yet to get back all that it may have acknowledged.
  public var isRepairing: Bool = false
  /// Whether the member has dropped a torn or damaged write, and has yet to settle that with its peers.
  public var hasDoubtfulTail: Bool = false
  /// For whom and why the member waits before it votes, as a sentence for operators; nil if it doesn't.
  public var waitReason: String?
  /// How large the state may become; nil for no bound.
  public var quotaBytes: UInt64?
  /// What the members may use of what releases have added.
  public var featureLevel = FeatureLevel.first
  /// Which releases the members run, as far as they have told; sorted by member.
  public var releases: [MemberRelease] = []
  /// The id of the `ClusterHistory` as of the applied entries; zero if the log has none.
  public var history: UInt64 = 0
  public var counters = Counters()

  /// Bytes that the state may still grow by.
  public var quotaLeft: UInt64 {
    guard let quotaBytes else { return .max }
    return quotaBytes > stateBytes ? quotaBytes - stateBytes : 0
  }

  /// Sums since the member started, for metrics.
  public struct Counters: Sendable {
    public var proposalsApplied: UInt64 = 0
    public var proposalsFailed: UInt64 = 0
    public var proposalsPending: UInt64 = 0
    public var leaderChanges: UInt64 = 0
    public var readRounds: UInt64 = 0
    public var readsFailed: UInt64 = 0
    public var logWrites: UInt64 = 0
    public var logBytes: UInt64 = 0
    public var snapshotsTaken: UInt64 = 0
    /// Snapshots from leaders that replaced this member's state.
    public var snapshotsInstalled: UInt64 = 0
    public var scrubs: UInt64 = 0
    /// Times that a damaged file was found which the member can do without.
    public var damagedFiles: UInt64 = 0
    public var leasesExpired: UInt64 = 0
    public var leasesGranted: UInt64 = 0
    public var leaseTimes = LeaseTimes()
    public var leasesRevoked: UInt64 = 0
    public var learnersPromoted: UInt64 = 0
    /// What was applied to keys.
    public var operations = Store.OperationCounts()
    public init() {}
  }

  public init() {}
}
