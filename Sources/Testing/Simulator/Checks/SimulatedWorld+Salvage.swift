import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

// A damaged member goes on from its own files only if they lack nothing, and advises no entries that it never had.

extension SimulatedWorld {
  var salvageSettings: LogSettings { LogSettings(segmentBytes: swarm.bounds.segmentBytes, preparedSegments: 1) }

  /// Rebuilds a damaged log whose remains are complete, as `SelfRepair` does, and starts the member again. The power
  /// may fail meanwhile.
  ///
  /// - Returns: false if the member needs its peers.
  mutating func salvage(_ position: Int) -> Bool {
    let (files, disk): (DamagedFiles, SimulatedDisk) = (damagedFiles(of: position), members[position].disk)
    guard let remains = try? files.remains(mayBeCopy: false), remains.verdict == .complete else { return false }
    trace("\(name(position)) rebuilds its log through entry \(remains.lastIndex)")
    audits[position] = nil
    if !isHealed, random.oneIn(2) { disk.failPower(after: Int(random.below(100))) }
    var isDiskFull: Bool = false
    do {
      try files.salvage(remains, settings: salvageSettings)
      report.salvages += 1
    } catch {
      isDiskFull = error.firstCause(PersistenceError.self)?.code == .diskFull
    }
    disk.crash()
    if !isDiskFull { schedule.add(.restart(member: position), at: delay(1_000_000, 50_000_000)) }
    return !isDiskFull
  }

  /// Flips a bit in each of some images of a sound member's log. Damage to the member itself is rare, and mostly costs
  /// entries.
  mutating func damageImages(of position: Int) throws {
    let (sound, markPath) = (members[position].disk.durableImage(), WriteAheadLog.highWaterMarkPath(in: "/data/wal"))
    sound.overwrite(markPath, with: members[position].disk.contents(of: markPath) ?? [])
    let before: RecoveredLog = try log(of: position, on: sound.durableImage())
    guard let last = before.lastBatch else { return }
    for _ in 0..<3 {
      let image: SimulatedDisk = sound.durableImage()
      image.flipBit(last.path, at: Int(random.below(last.offset + 16)))
      try checkRemains(of: position, on: image, before: [before])
    }
  }

  /// Salvages an image of a damaged log.
  ///
  /// - Parameter before: the states that the log may have had before the damage, the oldest first.
  mutating func checkRemains(of position: Int, on image: SimulatedDisk, before: [RecoveredLog]) throws {
    let files: DamagedFiles = DamagedFiles(data: "/data", log: "/data/wal", fileSystem: image)
    guard let remains = try? files.remains(mayBeCopy: false) else { return }
    try files.salvage(remains, settings: salvageSettings)
    let after: RecoveredLog = try log(of: position, on: image)
    guard (after.lastIndex, after.lastTerm) == (remains.lastIndex, remains.lastTerm) else {
      throw Violation("member \(members[position].id)'s salvaged log doesn't end where its advice says", now)
    }
    try checkCommittedEntries(of: after, against: before[0], position)
    guard remains.verdict == .complete else { return }
    report.salvages += 1
    // The only voter needs no votes, and warns of a last write that it can't know about.
    if remains.isAlone, !remains.isEndKnown || after.entries == before[0].entries { return }
    for log in before where (after.hardState.term, after.hardState.vote) == (log.hardState.term, log.hardState.vote) {
      if after.entries == log.entries, after.doubtTerm == log.doubtTerm { return }
    }
    throw Violation("member \(members[position].id) takes its damaged log for complete, but has lost a part", now)
  }

  /// The log that a member would recover from `disk`, which this changes.
  func log(of position: Int, on disk: SimulatedDisk) throws -> RecoveredLog {
    var catalog: SnapshotCatalog = try .open(directory: "/data/snap", clusterID: cluster, fileSystem: disk)
    let snapshot: SnapshotFile? = try catalog.newest(disk).reader?.file
    return try WriteAheadLog.recover(
      directory: "/data/wal", identity: LogIdentity(clusterID: cluster, memberID: members[position].id),
      snapshotIndex: snapshot?.index ?? .zero, snapshotTerm: snapshot?.term ?? .zero, fileSystem: disk,
      settings: salvageSettings
    ).recovered
  }

  /// Two states of a member's log agree on the entries that both hold as committed.
  func checkCommittedEntries(of log: RecoveredLog, against other: RecoveredLog, _ position: Int) throws {
    guard let one = log.entries.first?.index, let two = other.entries.first?.index else { return }
    let commit: LogIndex = min(log.hardState.commit, other.hardState.commit)
    func isShared(_ entry: Entry) -> Bool { entry.index >= max(one, two) && entry.index <= commit }
    guard log.entries.filter(isShared) != other.entries.filter(isShared) else { return }
    throw Violation("member \(members[position].id)'s salvaged log has other committed entries than it had", now)
  }
}
