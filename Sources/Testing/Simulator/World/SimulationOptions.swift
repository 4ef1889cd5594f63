import Primitives
import Replica

/// What kind of world a seed runs in.
public struct SimulationOptions: Sendable {
  public var memberCount = 3
  public var clientCount = 8
  public var watcherCount = 3
  /// How long faults go on, in simulated time.
  public var faultyTime = Duration.seconds(30)
  /// How soon after the last fault every client must have been served, and the members agree.
  public var settleTime = Duration.seconds(30)
  public var hasFaults = true
  /// How many times as rarely as in a short run faults happen, clients ask and disks are read back: long runs are to last,
  /// and not to be the same minute again and again.
  public var sparseness: UInt64 = 1
  /// Where it is set, all clients ask at nearly one moment, then rest until the next interval begins: what comes together
  /// shares batches of the log, and meets.
  public var burstInterval: Duration?
  /// Whether every acknowledgement is held against the disk, or one in eight (in a sparse world, fewer).
  public var checksEveryPromise = false
  /// Whether some seeds have members of several releases.
  var mixesReleases = true
  /// The release, by its newest feature level, of all members in the other seeds.
  var release = FeatureLevel.newest
  /// Whether members have tiny memory budgets; nil in half of the seeds.
  public var limitsMemory: Bool?
  /// Whether members archive their changes; nil in two seeds of five.
  public var archives: Bool?
  /// Faults that happen whatever the seed draws; see ``Scenario``.
  var required: [Swarm.Fault] = []
  /// Whether every seed, and not one in four, has a member return with entries that its cluster has lost.
  var alwaysContradicts: Bool = false
  /// Whether the lasting fault is always a star whose hub has a low id, and whose leader is killed at its start.
  var endsInLeaderlessStar: Bool = false
  var adjustSwarm: (@Sendable (inout Swarm) -> Void)?
  /// Told of everything that happens, a line each.
  public var trace: (@Sendable (String) -> Void)?

  public init() {}

  /// The size of a seed's cluster: mostly three, one in eight five, one in sixteen a lone member.
  public static func memberCount(ofSeed seed: UInt64) -> Int {
    switch seed % 16 {
    case 0, 8: 5
    case 15: 1
    default: 3
    }
  }
}

/// What a run was like.
public struct SimulationReport: Sendable {
  public var seed: UInt64 = 0
  public var simulatedSeconds = 0.0
  public var events = 0
  public var messages = 0
  /// Faults of any kind.
  public var faults = 0
  public var crashes = 0
  public var pauses = 0
  public var partitions = 0
  /// Disks that failed, filled up or rotted.
  public var diskFaults = 0
  /// Members that lost their whole disk, or refused to start from a damaged one.
  public var membersLost = 0
  /// Members that got their data back from their peers, and damaged files that members replaced from their own state.
  public var repairs: Int = 0
  public var damagedFiles: Int = 0
  /// Starts that dropped a torn or damaged write.
  public var doubtfulTails: Int = 0
  /// Damaged logs that were rebuilt without a peer, and copies of running members that needed rebuilding.
  public var salvages: Int = 0
  public var unevenCopies: Int = 0
  /// Members added, promoted and removed.
  public var membershipChanges = 0
  /// Terms that had a leader.
  public var leaders = 0
  public var transfers = 0
  public var snapshots = 0
  /// Snapshots that a member got from its leader.
  public var snapshotsInstalled = 0
  /// Times that a member's log was cut back by a new leader.
  public var truncations = 0
  public var compactions = 0
  /// Blocks that members read from their value files.
  public var valueReads = 0
  /// Files of changes that reached the archive, and restores from it to a revision.
  public var archivedFiles: Int = 0
  public var restores: Int = 0
  public var watchStreams = 0
  public var watchEvents = 0
  /// Client operations answered, refused, and left without an answer.
  public var operations = 0
  public var failed = 0
  public var unknown = 0
  /// Runs whose history the checker could not decide; every other check of theirs passed.
  public var undecided = 0

  public init() {}
}

extension SimulationReport {
  private static var counts: [WritableKeyPath<SimulationReport, Int>] {
    [
      \.events, \.messages, \.faults, \.crashes, \.pauses, \.partitions, \.diskFaults,
      \.membersLost, \.membershipChanges, \.leaders,
      \.transfers, \.snapshots, \.snapshotsInstalled, \.truncations,
      \.compactions, \.watchStreams, \.watchEvents, \.operations, \.failed, \.unknown,
      \.undecided, \.valueReads, \.repairs, \.damagedFiles, \.doubtfulTails, \.archivedFiles, \.restores,
      \.salvages, \.unevenCopies,
    ]
  }

  /// Adds another run's counts.
  public mutating func add(_ other: SimulationReport) {
    simulatedSeconds += other.simulatedSeconds
    for count in Self.counts { self[keyPath: count] += other[keyPath: count] }
  }

  /// All counts, in one order: equal runs have equal ones.
  public var fingerprint: [Int] { Self.counts.map { self[keyPath: $0] } }
}
