import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

// A backup tool copies a running member's files piece by piece, in any order. The copy must open without an operator,
// and hold every entry that the member's log had as committed when the copying began.

/// A copy that is under way.
struct FileCopy {
  let member: Int
  let life: Int
  /// The member's log, newest snapshot and counters when the files were listed.
  let log: RecoveredLog
  let snapshot: String
  let counters: ReplicaStatus.Counters
  /// The files that are left. The last is being read.
  var paths: [String]
  /// The contents of that file when it last had its name, and the bytes that were read of it.
  var source: [UInt8] = []
  var bytes: [UInt8] = []
  let target: SimulatedDisk = SimulatedDisk(seed: 0)
}

extension SimulatedWorld {
  mutating func beginCopy() throws {
    let sound: [Int] = present.filter { members[$0].running != nil && !members[$0].isDamaged }
    guard !sound.isEmpty else { return }
    let member: Int = sound[Int(random.below(UInt64(sound.count)))]
    guard let status = members[member].running?.status, let snapshot = newestSnapshot(of: member) else { return }
    try damageImages(of: member)
    var paths: [String] = []
    for path in members[member].disk.paths where !path.contains("damaged-") && !path.hasSuffix(".values") {
      paths.insert(path, at: Int(random.below(UInt64(paths.count + 1))))
    }
    let copy: FileCopy = FileCopy(
      member: member, life: members[member].life, log: try durableLog(of: member), snapshot: snapshot,
      counters: status.counters, paths: paths)
    try copy.target.perform([.createDirectory(path: "/data/wal")])
    schedule.add(.copy(copy), at: now)
  }

  mutating func continueCopy(_ copy: FileCopy) throws {
    var copy: FileCopy = copy
    guard isPromised(copy) else { return }
    guard let path = copy.paths.last else { return try check(copy) }
    copy.source = members[copy.member].disk.contents(of: path) ?? copy.source
    let sectors: Int = 1 + Int(random.below(UInt64(copy.source.count / SimulatedDisk.sectorBytes + 1)))
    copy.bytes += copy.source.dropFirst(copy.bytes.count).prefix(sectors * SimulatedDisk.sectorBytes)
    if copy.bytes.count >= copy.source.count {
      if !copy.bytes.isEmpty { copy.target.overwrite(path, with: copy.bytes) }
      copy.paths.removeLast()
      (copy.source, copy.bytes) = ([], [])
    }
    schedule.add(.copy(copy), at: delay(1_000, random.oneIn(8) ? 200_000_000 : 2_000_000))
  }

  /// Whether the member's disk is sound, and still has the listed snapshot and the log behind it.
  private func isPromised(_ copy: FileCopy) -> Bool {
    let member: Member = members[copy.member]
    guard member.life == copy.life, !member.isDamaged, !member.mayFail, let counters = member.running?.status.counters
    else { return false }
    // The second new snapshot replaces the listed one before the member counts it.
    let newer: Int = member.disk.paths.count {
      $0.hasPrefix("/data/snap/") && $0.hasSuffix(".snapshot") && $0 > copy.snapshot
    }
    return counters.snapshotsTaken <= copy.counters.snapshotsTaken + 1 && newer < 2
      && counters.snapshotsInstalled == copy.counters.snapshotsInstalled && !member.rotten.contains(copy.snapshot)
  }

  private mutating func check(_ copy: FileCopy) throws {
    let subject: String = "a copy of the running member \(members[copy.member].id)"
    if (try? log(of: copy.member, on: copy.target.durableImage())) == nil {
      let files: DamagedFiles = DamagedFiles(data: "/data", log: "/data/wal", fileSystem: copy.target)
      let remains: LogRemains
      do { remains = try files.remains(mayBeCopy: true) } catch {
        throw Violation("\(subject) is refused: \(error)", now)
      }
      guard remains.verdict != .incomplete else { throw Violation("\(subject) lacks \(remains.loss)", now) }
      try files.salvage(remains, settings: salvageSettings)
      report.unevenCopies += 1
    }
    let found: RecoveredLog = try log(of: copy.member, on: copy.target)
    guard found.lastIndex >= copy.log.hardState.commit else {
      throw Violation("\(subject) ends at \(found.lastIndex), but began at \(copy.log.hardState.commit)", now)
    }
    try checkCommittedEntries(of: found, against: copy.log, copy.member)
  }
}
