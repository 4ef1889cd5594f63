import Primitives
import Raft
import Replica

/// A simulation that concentrates on a few faults, so that a rare coincidence happens within a few seeds.
///
/// Each bug in `Tests/PlantedBugs` names the scenario that finds it.
public enum Scenario: String, CaseIterable, Sendable {
  /// The faults of the general workload, with members of one release, and with every acknowledgement checked.
  case plain
  case aimedCrashes = "aimed-crashes"
  /// Leaders are replaced while entries are in flight.
  case replacedLeaders = "replaced-leaders"
  /// Like `replacedLeaders`, with small appends, so that a new leader replicates entries of earlier terms one by one.
  case smallAppends = "small-appends"
  case isolatedLeaders = "isolated-leaders"
  /// Leaders always let followers commit on their own.
  case followersCommit = "followers-commit"
  /// Members are so far apart that read rounds overlap.
  case distantMembers = "distant-members"
  /// The members share a machine, and the clients pause for so long that the leader rests.
  case restingLeaders = "resting-leaders"
  /// Five members, so that the first successor can fail together with the leader.
  case succession
  /// Two candidates run in one term, and a voter restarts between their requests.
  case competingCandidates = "competing-candidates"
  /// The voters reach only one hub, and must elect it although its log is no longer than theirs.
  case star
  case leaderChanges = "leader-changes"
  /// Leaders change while the clocks run steadily, so that the leases' deadlines can be checked.
  case leasesAtFailover = "leases-at-failover"
  case leasesAtPartition = "leases-at-partition"
  /// Members are added and removed. A quorum that is one acknowledgement short shows only with an even number of
  /// voters.
  case evenVoters = "even-voters"
  case jointConsensus = "joint-consensus"
  case membershipInSnapshots = "membership-in-snapshots"
  case crashes
  case diskErrors = "disk-errors"
  /// A member falls so far behind that it needs the leader's snapshot.
  case laggingMember = "lagging-member"
  /// Snapshots are rare, so that a returning member catches up from the log.
  case longLogs = "long-logs"
  /// Like `longLogs`, and a member returns with committed entries that its cluster has lost.
  case contradictedMember = "contradicted-member"
  /// Log segments of several blocks are reused, so that some blocks keep their earlier contents.
  case reusedSegments = "reused-segments"
  case rotAndCrashes = "rot-and-crashes"
  case rotWithSmallSegments = "rot-with-small-segments"
  case damagedLog = "damaged-log"
  case repairs
  /// The end of a log is damaged while another member is behind.
  case damagedTails = "damaged-tails"
  /// Many clients write, so that the quota fills between two compactions.
  case fullQuota = "full-quota"
  /// Members archive their changes while leaders are replaced.
  case archive

  // In the remaining scenarios, tiny memory budgets move values into files.
  case valueFiles = "value-files"
  case rottenValueFiles = "rotten-value-files"
  case unwritableValueFiles = "unwritable-value-files"
  case replayedValues = "replayed-values"

  public var options: SimulationOptions {
    var options: SimulationOptions = SimulationOptions()
    options.checksEveryPromise = true
    options.mixesReleases = false
    options.limitsMemory = false
    options.release = .first
    options.archives = false
    func adjust(_ change: @escaping @Sendable (inout Swarm) -> Void) { options.adjustSwarm = change }
    switch self {
    case .plain: break
    case .star:
      options.memberCount = 5
      options.faultyTime = .seconds(2)
      options.endsInLeaderlessStar = true
    case .longLogs, .contradictedMember:
      options.faultyTime = .seconds(5)
      options.alwaysContradicts = self == .contradictedMember
      adjust { ($0.bounds.snapshotCount, $0.bounds.quotaBytes) = (400, nil) }
    case .aimedCrashes: adjust { $0.aimedCrashOneIn = 4 }
    case .replacedLeaders:
      options.required = [.isolate, .crashLeader, .split, .pauseLeader]
      options.faultyTime = .seconds(60)
      adjust {
        $0.stallOneIn = 8
        $0.longestStall = 3_000_000_000
        $0.lossOneIn = 20
        $0.longestCalm = 2_000_000_000
      }
    case .smallAppends:
      options.required = [.isolate, .crashLeader, .split, .pauseLeader, .crash]
      options.faultyTime = .seconds(60)
      adjust {
        $0.bounds.raft.appendBytes = 300
        $0.bounds.raft.inFlightMessages = 1
        $0.bounds.snapshotCount = 400
        $0.stallOneIn = 8
        $0.longestStall = 3_000_000_000
        $0.longestCalm = 2_000_000_000
      }
    case .isolatedLeaders: options.required = [.isolate, .split, .pauseLeader, .crashLeader]
    case .followersCommit:
      options.release = .newest
      adjust { $0.quietHeartbeats = 0 }
    case .distantMembers:
      options.clientCount = 20
      adjust {
        $0 = Swarm()
        $0.weights = [(.transfer, 1), (.clog, 1)]
        ($0.delayOneIn, $0.longestDelay) = (1, 60_000_000)
      }
    case .restingLeaders:
      (options.release, options.burstInterval) = (.newest, .milliseconds(1_300))
      options.required = [.pauseLeader, .crashLeader, .isolate, .transfer]
      adjust { $0.sharesMachine = true }
    case .succession:
      options.memberCount = 5
      adjust { $0.weights = [(.transfer, 1)] }
    case .competingCandidates:
      options.memberCount = 5
      adjust {
        $0.weights = [(.duel, 1)]
        $0.delayOneIn = 3
        $0.longestDelay = 200_000_000
        $0.aimedCrashOneIn = 1
      }
    case .leaderChanges: options.required = [.crashLeader, .isolate, .transfer]
    case .leasesAtFailover:
      options.required = [.crashLeader, .isolate, .transfer]
      adjust { swarm in swarm.weights.removeAll { $0.fault == .clockJump } }
    case .leasesAtPartition:
      options.required = [.isolate, .pauseLeader, .transfer, .split]
      adjust { swarm in swarm.weights.removeAll { $0.fault == .clockJump } }
    case .evenVoters: options.required = [.addMember, .removeMember, .isolate, .split, .crash]
    case .jointConsensus:
      options.required = [.joint, .isolate, .crashLeader, .pauseLeader, .split]
      options.faultyTime = .seconds(60)
    case .membershipInSnapshots:
      options.required = [.addMember, .replaceMember, .crash, .crashAll]
      adjust { $0.bounds.snapshotCount = 10 }
    case .crashes: options.required = [.crash, .crashAll]
    case .diskErrors:
      options.required = [.crash, .kill]
      adjust { $0.diskErrorOneIn = 40 }
    case .laggingMember:
      options.required = [.isolate, .crash, .isolate]
      adjust { $0.bounds.snapshotCount = 10 }
    case .reusedSegments:
      options.required = [.crash, .crashAll, .kill]
      adjust { ($0.bounds.segmentBytes, $0.bounds.snapshotCount) = (16 << 10, 20) }
    case .rotAndCrashes:
      options.required = [.rot, .rot, .crash, .crashAll]
      adjust { $0.longestCalm = 1_500_000_000 }
    case .rotWithSmallSegments:
      options.required = [.rot, .rot]
      adjust { ($0.bounds.segmentBytes, $0.bounds.snapshotCount) = (4 << 10, 100) }
    case .damagedLog: options.required = [.rotLog, .misdirect]
    case .repairs: adjust { $0.weights = [(.rotSnapshots, 1)] }
    case .damagedTails: adjust { $0.weights = [(.rotLog, 1)] }
    case .fullQuota:
      options.clientCount = 32
      options.faultyTime = .seconds(60)
      adjust { $0.bounds.quotaBytes = 32 << 10 }
    case .archive:
      (options.release, options.archives) = (.newest, true)
      options.required = [.isolate, .crashLeader, .transfer]
    case .valueFiles: return Self.smallMemory(fault: .transfer)
    case .rottenValueFiles: return Self.smallMemory(fault: .rot)
    case .unwritableValueFiles: return Self.smallMemory(fault: .transfer, failsWrites: true)
    case .replayedValues: return Self.smallMemory(fault: .kill)
    }
    return options
  }

  private static func smallMemory(fault: Swarm.Fault, failsWrites: Bool = false) -> SimulationOptions {
    var options: SimulationOptions = SimulationOptions()
    (options.limitsMemory, options.archives) = (true, false)
    options.faultyTime = .seconds(10)
    options.adjustSwarm = { swarm in
      swarm.weights = [(fault, 1)]
      swarm.diskErrorOneIn = nil
      swarm.backgroundErrorOneIn = failsWrites ? 10 : nil
    }
    return options
  }
}
