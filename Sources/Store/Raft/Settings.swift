/// How a member behaves in time. Everything is counted in ticks, whose length the caller decides
/// (100 ms, as a rule).
public struct Settings: Sendable {
  /// A follower that hears nothing for this long, plus up to as much again, campaigns.
  /// A leader that no quorum answers for this long steps down. Ticks.
  public var electionTicks: Int = 10
  /// A leader lets itself be heard this often. Ticks, fewer than `electionTicks`.
  public var heartbeatTicks: Int = 1
  /// A leader whose own log write has not finished for this long steps down. Ticks.
  public var diskStallTicks: Int = 30
  /// Whether a leader steps down when a quorum keeps answering its heartbeats late.
  public var watchesEchoes: Bool = false
  /// A follower's read fails when the leader hasn't answered for this long. Ticks; nil for `electionTicks`.
  public var forwardedReadTicks: Int?
  /// Followers are promised commits only when no linearizable read has come for this long: reads wait until what was
  /// promised is committed. Ticks; 0 promises at all times.
  public var quietTicks: Int = 0
  /// How long a member with a torn write waits for absent voters. Ticks; nil for no limit.
  public var tornWriteTicks: Int?
  public var limits = Limits()

  public init() {}
}

/// The bounds of everything in the core that could grow, and why each has its value.
public struct Limits: Sendable {
  /// One append message; a single larger entry travels alone. Large enough to amortise a message, small
  /// enough not to delay a heartbeat behind it. Bytes.
  public var appendBytes = 1 << 20
  /// Unanswered append messages per follower. Beyond some hundred the follower's disk is behind anyway.
  public var inFlightMessages = 256
  /// Unanswered append bytes per follower: bandwidth times a long round trip. Bytes.
  public var inFlightBytes = 16 << 20
  /// Proposed and not yet committed; past it proposals are refused. Bytes.
  public var uncommittedBytes = 64 << 20
  /// A follower holds at most this much that is not yet applied; past it, it takes no more entries.
  /// What is applied and kept in memory counts as well. Must exceed `uncommittedBytes` and `tailBytes`. Bytes.
  public var unappliedBytes = 512 << 20
  /// The log kept in memory for followers that lag a little, after entries are durable and applied.
  /// Bytes.
  public var tailBytes = 64 << 20
  /// The same on a member that doesn't lead: enough for those that are a moment behind when it is elected. Bytes.
  public var followerTailBytes = 8 << 20
  /// Committed entries handed out by one ``Ready``, which is how many a caller holds twice at a time. Bytes.
  public var committedBytesPerReady = 4 << 20
  /// Reads waiting for a read index, own and forwarded; past it they fail at once.
  public var waitingReads = 65_536
  /// Read rounds that are sent and not confirmed; later reads wait and share the next round. Distant members
  /// each have several under way.
  public var readRoundsInFlight = 32
  /// Members in one list of a membership, and steps in one change. Fixed, because formats depend on it.
  public static let members = 64

  public init() {}
}
