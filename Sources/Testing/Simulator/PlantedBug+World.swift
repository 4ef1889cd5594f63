#if PLANTED_BUGS
  import Primitives
  import Raft
  import Replica

  extension PlantedBug {
    /// A seed that catches it, as found by `Scripts/find-bugs/planted-bugs`.
    public var knownSeed: UInt64 {
      switch self {
      case .voteForShorterLog, .learnersVote, .staleSnapshotMembership, .retriedForward, .staleLeaseRevoke,
        .logReleasedTooFar, .silentCompaction, .restoreWithoutBump, .compactUnderWatcher, .uncheckedReads,
        .revisionOfRecords, .replacedEntriesReturn:
        2
      case .forgottenVote, .ignoredQuota, .unverifiedSnapshot, .placelessChecksum: 3
      case .readBelowPromise, .restoreWithoutPermissions, .leakyCompaction, .cutAtDamage: 4
      case .incomingHalfAlone, .changeWhileUncommitted: 5
      case .restoreWithoutLeaseKeys: 6
      case .progressBeforeStart: 9
      case .membershipNotTakenBack: 14
      case .stalePersisted: 27
      case .eventsBeforeStart: 33
      case .stubbornPreCandidate: 38
      default: 1
      }
    }

    /// Makes a world in which the bug can show: some need a fault that most seeds don't have.
    public func prepare(_ options: inout SimulationOptions) {
      options.checksEveryPromise = true
      options.mixesReleases = false
      options.limitsMemory = false
      // The entries that tell later levels would make the known seeds find their bugs no more.
      options.release = .first
      func adjust(_ change: @escaping @Sendable (inout Swarm) -> Void) { options.adjustSwarm = change }
      switch self {
      case .unsyncedVote, .acknowledgeBeforeSync, .countUnpersistedSelf, .unsyncedLog:
        adjust { $0.aimedCrashOneIn = 4 }
      case .stalePersisted, .keepConflictingEntries, .commitPastMatch,
        .unmatchedAppend, .voteForShorterLog:
        // They need a leader to be replaced while entries are under way.
        adjust {
          $0.stallOneIn = 8
          $0.longestStall = 3_000_000_000
          $0.lossOneIn = 20
          $0.longestCalm = 2_000_000_000
        }
        options.required = [.isolate, .crashLeader, .split, .pauseLeader]
        options.faultyTime = .seconds(60)
        // A follower must have entries of two leaders, of whom the second didn't know the first's.
        if self == .unmatchedAppend { options.memberCount = 5 }
      case .staleRead, .readBeforeOwnTerm, .readBeforeApply:
        options.required = [.isolate, .split, .pauseLeader, .crashLeader]
      case .promiseBeforeSync, .readBelowPromise:
        options.release = .newest
        adjust { $0.quietHeartbeats = 0 }
      case .earlierRoundConfirms:
        // Rounds overlap only between distant members.
        options.clientCount = 20
        adjust {
          $0 = Swarm()
          $0.weights = [(.transfer, 1), (.clog, 1)]
          ($0.delayOneIn, $0.longestDelay) = (1, 60_000_000)
        }
      case .onlyFirstSuccessor:
        // The first successor must be able to fail together with the leader.
        options.memberCount = 5
        adjust { $0.weights = [(.transfer, 1)] }
      case .trustedPageCache:
        adjust { $0.diskErrorOneIn = 40 }
        options.required = [.crash, .kill]
      case .unverifiedSnapshot:
        options.required = [.rot, .rot, .crash, .crashAll]
        adjust { $0.longestCalm = 1_500_000_000 }
      case .unsyncedSnapshot, .snapshotAhead, .restoreWithoutLeaseKeys:
        options.required = [.crash, .crashAll]
      case .snapshotWithoutLogRestart:
        options.required = [.isolate, .crash, .isolate]
        adjust { $0.bounds.snapshotCount = 10 }
      case .forgottenLeases, .leasesWithoutGrace, .idleRenewal:
        options.required = [.crashLeader, .isolate, .transfer]
        adjust { swarm in swarm.weights.removeAll { $0.fault == .clockJump } }
      case .forgottenVote:
        // Two must stand for one term, and a voter must crash and be back between their requests.
        adjust {
          $0.weights = [(.duel, 1)]
          $0.delayOneIn = 3
          $0.longestDelay = 200_000_000
          $0.aimedCrashOneIn = 1
        }
        options.memberCount = 5
      case .commitByCounting, .replacedEntriesReturn:
        adjust {
          $0.bounds.raft.appendBytes = 300
          $0.bounds.raft.inFlightMessages = 1
          $0.bounds.snapshotCount = 400
          $0.stallOneIn = 8
          $0.longestStall = 3_000_000_000
          $0.longestCalm = 2_000_000_000
        }
        options.required = [.isolate, .crashLeader, .split, .pauseLeader, .crash]
        options.faultyTime = .seconds(60)
      case .learnersVote:
        // One acknowledgement too few shows where the voters are even in number.
        options.required = [.addMember, .removeMember, .isolate, .split, .crash]
      case .incomingHalfAlone, .changeWhileUncommitted, .changeBeforeOwnTerm,
        .membershipNotTakenBack:
        options.required = [.joint, .isolate, .crashLeader, .pauseLeader, .split]
        options.faultyTime = .seconds(60)
      case .staleSnapshotMembership:
        options.required = [.addMember, .replaceMember, .crash, .crashAll]
        adjust { $0.bounds.snapshotCount = 10 }
      case .staleLeaseRevoke:
        options.required = [.isolate, .pauseLeader, .transfer, .split]
        adjust { swarm in swarm.weights.removeAll { $0.fault == .clockJump } }
      case .applyTwice:
        options.required = [.crash, .crashAll]
      case .logReleasedTooFar:
        options.required = [.rot, .rot]
        adjust {
          $0.bounds.segmentBytes = 4 << 10
          $0.bounds.snapshotCount = 100
        }
      case .ignoredQuota:
        // Many clients, so that much is put between one compaction and the next.
        adjust { $0.bounds.quotaBytes = 32 << 10 }
        options.clientCount = 32
        options.faultyTime = .seconds(60)
      case .cutAtDamage:
        options.required = [.rotLog, .misdirect]
      case .placelessChecksum:
        options.required = [.crash, .crashAll, .kill]
        // Of several blocks, so that some keep what an earlier use left.
        adjust {
          $0.bounds.segmentBytes = 16 << 10
          $0.bounds.snapshotCount = 20
        }
      case .stubbornPreCandidate, .discardedLateRead:
        options.memberCount = 5
      case .voteDuringRepair:
        adjust { $0.weights = [(.rotSnapshots, 1)] }
      case .retriedForward:
        options.required = [.crashLeader, .isolate, .transfer]
      default: break
      }
    }
  }

  extension SimulationOptions {
    public static var valueBugs: [String] { PlantedValueBug.allCases.map(\.rawValue) }

    public mutating func plantValueBug(named name: String) { PlantedValueBug(rawValue: name)?.prepare(&self) }
  }

  extension PlantedValueBug {
    /// Makes a world whose members have the bug, and the faults that it needs to show.
    func prepare(_ options: inout SimulationOptions) {
      options.limitsMemory = true
      options.plantedValueBug = self
      options.faultyTime = .seconds(10)
      options.adjustSwarm = { [self] swarm in
        let isRotten = self == .unverifiedBlock || self == .ignoredLostValue
        swarm.weights = [(isRotten ? .rot : self == .skippedReplay ? .kill : .transfer, 1)]
        swarm.diskErrorOneIn = nil
        swarm.backgroundErrorOneIn = self == .ignoredWriteError ? 10 : nil
      }
    }
  }
#endif
