import Archive
import MVCC
import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

// Members: their starts, what they do with what reaches them, and their ends.

extension SimulatedWorld {
  mutating func start(_ position: Int) throws {
    upgrade(position)
    members[position].life += 1
    members[position].hasRottenValues = false
    (members[position].hasRottenLog, members[position].barrierToken) = (false, nil)
    let identity = ClusterIdentity(cluster: cluster, member: members[position].id)
    let (recovered, files): (RecoveredReplica, ReplicaDisk)
    do {
      try damagedFiles(of: position).putBack()
      (recovered, files) = try RecoveredReplica.open(
        directory: "/data", identity: identity,
        founders: members[position].cluster ?? founders,
        isJoining: members[position].cluster != nil, fileSystem: members[position].disk,
        logSettings: LogSettings(
          segmentBytes: swarm.bounds.segmentBytes, preparedSegments: 1, compressionThreshold: 4096),
        budget: memoryBudget(of: position))
    } catch {
      if members[position].isDamaged, error.firstCause(PersistenceError.self)?.isDamage == true {
        if salvage(position) { return }
        return replacesDamagedMembers ? lose(position, because: "\(error)") : try askForRepair(position)
      }
      guard members[position].mayFail, !isHealed || members[position].disk.capacity != .max else {
        throw Violation("member \(members[position].id) can't read its own files: \(error)", now)
      }
      trace("\(name(position)) can't start: \(error)")
      members[position].disk.killProcess()
      schedule.add(.restart(member: position), at: delay(100_000_000, 2_000_000_000))
      return
    }
    // The log that older snapshots need may be damaged. Or it began anew behind the newest: the member had applied, and
    // kept in that snapshot, what its own log had not kept when power failed.
    if members[position].isDamaged || recovered.logEntries == 0 {
      members[position].oldestUsable = newestSnapshot(of: position) ?? ""
    }
    // A repair's file may outlive the repair. The damage is then over, and a torn write is only that.
    let tornWriteTimeout: Duration? = tornWriteTimeout(of: position, hasTornTail: recovered.hasTornTail)
    members[position].isDamaged = recovered.isRepairing || members[position].isDamaged && recovered.hasDoubtfulTail
    (members[position].hasLostPower, members[position].syncedBeforeFailure) = (false, nil)
    if recovered.droppedTail != nil { report.doubtfulTails += 1 }
    if swarm.has(.misdirect) { members[position].olderDisk = members[position].disk.durableImage() }
    let roster = recovered.roster
    // What the product's start says: it was removed, and knows it.
    if roster.removed.contains(identity.member) { return try stopped(position, .removed) }
    trace("\(name(position)) starts, life \(members[position].life), release \(members[position].newestLevel)")
    var settings = ReplicaSettings()
    settings.name = "m\(position + 1)"
    settings.levels = .first...members[position].newestLevel
    settings.release = "\(members[position].newestLevel).0"
    // A founder of an earlier release that starts late would find the level too high.
    (settings.waitsForUnstartedMembers, settings.historyID) = (mixesReleases, identity.member.rawValue)
    if holdsUpgrades { settings.upgradeHold = .seconds(3_600) }
    settings.snapshotCount = swarm.bounds.snapshotCount
    settings.snapshotChunkBytes = swarm.bounds.snapshotChunkBytes
    settings.raftLimits = swarm.bounds.raft
    settings.quietHeartbeats = swarm.quietHeartbeats
    settings.localPeerPrefix = swarm.sharesMachine ? "http://m" : nil
    settings.quotaBytes = swarm.bounds.quotaBytes
    // Some apply every entry beside the core that touches more than a few keys.
    if position % 2 == 0 { settings.deletionsPerTurn = 1 + Int(report.seed % 7) }
    // The other seeds with an archive release their logs early, and so get gaps.
    settings.keepsLogForArchive = archive != nil && (options.archives == true || report.seed % 5 == 0)
    settings.scrubInterval = .seconds(2 * options.sparseness)
    settings.tornWriteTimeout = tornWriteTimeout
    let core = ReplicaCore(
      identity: identity, settings: settings, recovered: recovered,
      now: members[position].clock.reading(at: now),
      sequenceBase: UInt64(members[position].life) << 32, random: random.split())
    members[position].running = Running(core: core, files: files, roster: roster, committedBefore: newestCommit)
    if let archive {
      members[position].running?.archiving = ArchivingMember(
        Archiver(member: identity.member, settings: archive.settings))
      schedule.add(.archive(member: position, life: members[position].life), at: now)
    }
    if members[position].disk.capacity == .max { members[position].mayFail = false }
    try pump(position) { _ in }
  }

  /// Lets a member take in something as soon as it has time.
  ///
  /// What comes while its core works waits, and is taken in by the next turn, all at once: as with `CoreTurns`.
  mutating func bring(_ position: Int, _ input: @escaping (inout ReplicaCore) -> Void) throws {
    guard let running = members[position].running else { return }
    guard now < running.busyUntil else { return try pump(position, input) }
    if running.waiting.isEmpty {
      schedule.addWake(
        .wake(member: position, life: members[position].life), at: running.busyUntil, key: wakeKey(of: position))
    }
    running.waiting.append(input)
  }

  /// A turn: lets a member take in what waits and something more, draw its conclusions, and turns its effects into
  /// events.
  mutating func pump(_ position: Int, _ input: (inout ReplicaCore) -> Void) throws {
    guard let running = members[position].running else { return }
    let reading = members[position].clock.reading(at: now)
    running.busyUntil = now.advanced(byNanoseconds: lasting?.machines[position]?.turnTime ?? swarm.turnTime)
    running.core.setWallClock(wallClock)
    running.core.advance(to: reading)
    // Each member is short of CPU time in one of three seconds, so its wait begins and ends under queued commands.
    let isSaturated: Bool = (reading.nanoseconds / 1_000_000_000 + UInt64(position)).isMultiple(of: 3)
    running.core.batchWait =
      isSaturated ? BatchWait(nanoseconds: ReplicaSettings.defaultGroupCommitInterval.wholeNanoseconds) : .zero
    for input in running.waiting { input(&running.core) }
    running.waiting.removeAll(keepingCapacity: true)
    input(&running.core)
    if let (file, _, _) = running.core.beginLoading() {
      running.core.finishLoading(withDiskErrors(position, oneIn: swarm.backgroundErrorOneIn) { $0.load(file) })
    }
    running.core.pump()
    // The check takes long, and what it finds stays wrong.
    running.turns += 1
    if running.turns.isMultiple(of: 64) { running.core.validate() }
    let effects = running.core.takeEffects()
    let next = running.core.conclude()
    let life = members[position].life
    try effects.performInOrder { step in
      switch step {
      case .writeLog(let job):
        running.logJob = job
        schedule.add(.logDone(member: position, life: life, job: job), at: diskDelay(position, for: job))
      case .send(let messages):
        for (to, message) in messages {
          try checkPromise(in: message, from: position)
          try send(message, from: position, to: to)
        }
      case .publish(let view, let status): try publish(view, status, running, position)
      case .answer(let sink, let replies): sink.deliver(replies)
      case .work(.apply(let task)):
        let end: Instant = delay(
          10_000, !isHealed && swarm.stallOneIn != nil && random.oneIn(100) ? 3_000_000_000 : 2_000_000)
        schedule.add(.background(member: position, life: life, task: .apply(task)), at: end)
      case .work(let task):
        // One thread: each task begins when the last has ended.
        let start = max(now, running.backgroundFreeAt)
        let end = start.advanced(byNanoseconds: 100_000 + random.below(20_000_000))
        running.backgroundFreeAt = end
        schedule.add(.background(member: position, life: life, task: task), at: end)
      case .changeMembers(let roster): adopt(roster, running)
      case .changeLogins, .warn: break
      }
    }
    // A leader publishes nothing when it appends a membership, and it may append the next as soon as that commits.
    if running.status.role == .leader { leadership.note(running.core.takeMembership(), in: running.status.term) }
    let wakeAt =
      next.hasMaintenance
      ? now.advanced(byNanoseconds: 1)
      : members[position].clock.wake(at: next.deadline, after: now)
    let replies = running.sink.take()
    schedule.addWake(
      .wake(member: position, life: life), at: max(wakeAt, running.busyUntil), key: wakeKey(of: position))
    if let failure = next.failure { return try stopped(position, failure) }
    for reply in replies { try receive(reply, from: position) }
  }

  private mutating func publish(
    _ view: StoreView, _ status: ReplicaStatus, _ running: Running, _ position: Int
  ) throws {
    note(status, after: running.status, position)
    if status.role == .leader {
      let membership = running.core.takeMembership()
      try checkElection(status, of: membership, by: members[position].id)
      leadership.note(membership, in: status.term)
    }
    try checkCommit(status, after: running.status)
    try checkQuota(status, of: position, running)
    try checkMemoryLimit(status, of: position)
    try checkHold(status)
    try checkCatchUp(status, of: position, running)
    running.view = view
    running.status = status
    administrator.note(status)
    try checks.published(status, view, by: members[position].id, life: members[position].life, at: now)
    try leases.check(view, of: members[position].id, at: now)
  }

  private mutating func note(_ status: ReplicaStatus, after last: ReplicaStatus, _ position: Int) {
    if status.lastIndex < last.lastIndex {
      report.truncations += 1
      trace("\(name(position))'s log is cut back from \(last.lastIndex) to \(status.lastIndex)")
    }
    if last.isRepairing || last.hasDoubtfulTail, !status.isRepairing, !status.hasDoubtfulTail {
      members[position].isDamaged = members[position].hasRottenLog
    }
    if last.isRepairing, !status.isRepairing { report.repairs += 1 }
    report.damagedFiles += Int(status.counters.damagedFiles - last.counters.damagedFiles)
    report.valueReads += (status.memory?.fileReads ?? 0) - (last.memory?.fileReads ?? 0)
    report.snapshots += Int(status.counters.snapshotsTaken - last.counters.snapshotsTaken)
    if status.role != last.role {
      trace("\(name(position)) is \(status.role) in term \(status.term)")
      if status.role == .leader, swarm.has(.joint), random.oneIn(4) {
        // Before it has committed anything.
        schedule.add(.jointMembership, at: delay(1_000, 1_000_000))
      }
    }
  }

  private mutating func diskDelay(_ position: Int, for job: DiskJob) -> Instant {
    if let time = lasting?.machines[position]?.syncTime {
      let syncs: Int = job.operations.count { if case .syncData = $0 { true } else { false } }
      return now.advanced(byNanoseconds: time * UInt64(syncs))
    }
    // Stalls stay below Raft's own patience with its disk, so that they cost no more than time.
    if !isHealed, let odds = swarm.stallOneIn, random.oneIn(odds) {
      return delay(20_000_000, swarm.longestStall)
    }
    return delay(60_000, 600_000)
  }

  // MARK: Ends

  /// A member has stopped itself. It may, if its disk failed it or it was removed.
  private mutating func stopped(_ position: Int, _ failure: ReplicaFailure) throws {
    if failure.isRemoval {
      guard administrator.leaving.contains(members[position].id) else {
        throw Violation("member \(members[position].id) believes that it was removed", now)
      }
      trace("\(name(position)) was removed, and stops")
      members[position].isGone = true
      members[position].disk.killProcess()
      return end(position, 1...1)
    }
    guard members[position].mayFail || members[position].hasRottenValues else {
      throw Violation("member \(members[position].id) stopped by itself: \(failure)", now)
    }
    trace("\(name(position)) stops: \(failure)")
    members[position].syncedBeforeFailure = members[position].running?.core.persistedIndex
    if random.oneIn(2) {
      crash(position)
    } else {
      stop(position)
    }
  }

  /// The power fails.
  mutating func crash(
    _ position: Int, downFor: ClosedRange<UInt64> = 20_000_000...4_000_000_000
  ) {
    guard let running = members[position].running else { return }
    trace("\(name(position)) loses power")
    report.crashes += 1
    let disk = members[position].disk
    if let job = running.logJob, random.oneIn(2) {
      // The write under way gets through in part.
      disk.failPower(after: Int(random.below(UInt64(job.operations.count) + 1)))
      _ = running.files.perform(job)
    }
    disk.crash()
    members[position].hasLostPower = true
    if running.logJob == nil, !isHealed, random.oneIn(4) { tearNextWrite(of: position) }
    end(position, downFor)
  }

  /// The process ends in order, after the write that is under way.
  mutating func stop(_ position: Int) {
    guard let running = members[position].running else { return }
    trace("\(name(position)) is stopped")
    if let job = running.logJob { _ = running.files.perform(job) }
    try? running.files.close()
    members[position].disk.killProcess()
    end(position, 20_000_000...1_000_000_000)
  }

  /// The process dies; what it had written stays, and a write under way gets through in part.
  mutating func kill(_ position: Int) {
    guard let running = members[position].running else { return }
    trace("\(name(position)) is killed")
    report.crashes += 1
    if let job = running.logJob, random.oneIn(2) {
      _ = running.files.perform(
        DiskJob(ticket: job.ticket, operations: Array(job.operations.prefix(1))))
    }
    members[position].disk.killProcess()
    end(position, 20_000_000...1_000_000_000)
  }

  mutating func end(_ position: Int, _ downFor: ClosedRange<UInt64>) {
    members[position].lastCommit = members[position].running?.status.commitIndex ?? .zero
    members[position].lastMembership = members[position].running?.core.takeMembership()
    members[position].running = nil
    members[position].pausedUntil = .origin
    abandonOperations(at: position)
    breakStreams(at: position)
    for other in members.indices where other != position {
      // Half of their connections are reset, and each notices at a moment of its own.
      if members[other].running != nil, random.oneIn(2) {
        noticeEnd(of: position, at: other)
      }
    }
    guard !members[position].isGone else { return }
    schedule.add(.restart(member: position), at: delay(downFor.lowerBound, downFor.upperBound))
  }

  /// The connection between a member that has just ended and another is reset, which that one notices a little later.
  mutating func noticeEnd(of position: Int, at other: Int) {
    schedule.add(
      .connectionLost(
        member: other, life: members[other].life, to: position, ended: members[position].life),
      at: delay(50_000, 5_000_000))
  }

  /// All that a member had on disk is gone or can't be used: it won't come back, and is replaced by a new one.
  mutating func lose(_ position: Int, because reason: String) {
    trace("\(name(position)) is lost: \(reason)")
    report.membersLost += 1
    members[position].isGone = true
    if members[position].running != nil { end(position, 1...1) }
    members[position].disk = SimulatedDisk(seed: random.next())
    replace(members[position].id)
  }
}

/// What the world wants to know of a core after it drew its conclusions.
private struct Conclusion {
  let deadline: Instant
  let hasMaintenance: Bool
  let failure: ReplicaFailure?
}

// Mutating, because a read of a property through the class that holds the core copies the whole core.
extension ReplicaCore {
  fileprivate mutating func conclude() -> Conclusion {
    Conclusion(deadline: nextDeadline, hasMaintenance: hasMaintenance, failure: failure)
  }

  mutating func takeMembership() -> Membership { membership }

  mutating func takeHasCaughtUp() -> Bool { hasCaughtUp }
}
