import Primitives

/// Every bound of the replica, with its reason.
public enum ReplicaLimits {
  /// Bytes of client commands that may wait for the log on one member. Past it clients are told to
  /// slow down; four seconds of the disk's measured rate would already be a queue nobody waits for.
  public static let pendingProposalBytes = 64 << 20
  /// The largest request that an operator may allow: one has to fit between those that wait.
  public static let largestRequest = 60 << 20
  /// Commands that may wait on one member, whatever their size: each holds a token and a stream.
  public static let pendingProposals = 200_000
  /// Bytes of commands in one log entry. A batch is closed past this, so an entry is at most this plus
  /// one request; large enough that per-entry work vanishes, small enough to interleave with heartbeats.
  public static let entryBytes = 1 << 20
  /// About the most that a leader proposes for one write of its log. On a slow disk a long queue would otherwise become
  /// one write that counts as a stall, and that fits into no prepared segment.
  static let bytesPerProposal: Int = 2 << 20
  /// Bytes of followers' entries that may wait for the leader's log. Their number is no measure: a client that asks often
  /// makes one with every request, and a slow disk lets hundreds come together.
  public static let forwardedBytes = 64 << 20
  /// What each of them counts beside its commands.
  static let forwardedEntryCost = 128
  /// Reads that may wait for a read index on one member.
  public static let pendingReads = 200_000
  /// Read rounds under way between distant members. Further reads wait for the first of them to end.
  static let readRounds: Int = 32
  /// Tokens of logins that a member remembers, some 150 bytes each.
  public static let loginTokens = 100_000
  /// Bytes by which the state grows until whoever runs the member is told: a few times for each stretch of memory that the
  /// allocator reserves.
  static let growthBytes = 512 << 10
  /// Leases that one entry may expire (design: expiry goes in bounded batches).
  public static let leasesPerExpiry = 256
  /// Leases whose remaining time one entry may checkpoint.
  public static let leasesPerCheckpoint = 1_000
  /// Leases that are looked at every ``ReplicaSettings/leaseCheckpointInterval``: half a millisecond's work. Where there
  /// are more, the log is that much later to know what is left of each.
  static let leasesPerCheckpointRound = 5_000
  /// Lease questions on their way to the leader.
  public static let pendingLeaseQueries = 100_000
  /// Bytes of one piece of a snapshot file on its way to a member.
  public static let snapshotChunkBytes = 1 << 20
  /// How long a follower may leave a piece of a snapshot unanswered before the piece is sent again: a link that is
  /// being set up drops what it is given.
  public static let snapshotRetry = Duration.seconds(1)
  /// How long a follower may leave a piece of a snapshot unanswered before the transfer starts anew.
  public static let snapshotSilence = Duration.seconds(10)
  /// How long after a snapshot that could not be written the next one is tried.
  static let snapshotPause = Duration.seconds(30)
  /// Snapshots for clients at one time: each is a file as large as the state, for as long as its client reads it.
  public static let clientSnapshots = 8
  /// Changes of members and alarms that may wait on one member: operators make one at a time.
  public static let pendingClusterChanges = 256
  /// How often a member whose alarm does not fit its state says so again.
  public static let alarmCheckInterval = Duration.seconds(1)
  /// How close to the leader a learner must be to be promoted by an operator: etcd's nine tenths of the log.
  public static let caughtUpShare = 0.9
  /// How many entries a new voter may lack when it becomes one in Raft: less than a second's worth.
  public static let entriesBehindAtPromotion: UInt64 = 1_000
  /// How long to wait before preparing a log segment is tried again, after the disk was full or failed.
  public static let logMaintenanceRetry = Duration.seconds(10)
  /// How long a leader whose disk is full waits before it hands over again: where all disks are, leadership must not go
  /// round and round.
  static let handOverRetry = Duration.seconds(10)
  /// Bytes of responses after which a turn applies no further entry, so that they leave before more are built.
  static let responseBytesPerTurn: Int = 4 << 20
  /// Growth of the state after which a turn applies no further entry, so that compacted records are freed in between.
  static let growthBytesPerTurn: Int = 4 << 20
  /// How long entries stay in memory for followers, at least. One that is further behind gets them from the disk.
  static let tailLifetime: Duration = .seconds(5)
  /// How long a physical compaction waits for readers of older views, such as a snapshot, before it is reported as done.
  static let compactionWait: Duration = .seconds(3)
  /// The scrub reads so many bytes at such intervals.
  static let scrubStep: (bytes: Int, interval: Duration) = (512 << 10, .milliseconds(100))
  /// Between two scrubs lies at least so many times the duration of the first.
  static let scrubPauseFactor: UInt64 = 10
  /// How often a member with a doubtful tail logs which members it is waiting for.
  static let doubtWarningInterval: Duration = .seconds(60)
  /// Slices of physical compaction between two batches of work, so that no batch waits for it.
  public static let maintenanceRecordsPerSlice = 2_000
}
