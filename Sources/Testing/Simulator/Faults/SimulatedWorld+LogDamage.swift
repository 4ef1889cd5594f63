import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

// Damage to any byte or file of a member's log. The member must notice it, take its tail for doubtful, or lose nothing.
//
// Two things are left out, because no log can detect them: damage to the high-water mark and to a segment at once, and
// an older copy of the newest segment after a power loss.

extension SimulatedWorld {
  private enum Harm: CaseIterable {
    case flippedBit, misdirectedSector, zeroedBlock, garbledBlock, truncation, deletion, olderCopy
  }

  private var markPath: String { WriteAheadLog.highWaterMarkPath(in: "/data/wal") }

  /// Bits of the log flip, also under a running member; or sectors and files of it are wrong.
  mutating func damageLog(_ position: Int, isMisdirected: Bool) throws {
    guard mayDamage(position) else { return }
    if !isMisdirected, random.oneIn(3) { return aimAtTail(of: position) }
    if isMisdirected || members[position].isDamaged || !random.oneIn(3) {
      switch random.below(3) {
      case 0: crash(position)
      case 1: kill(position)
      default: stop(position)
      }
    }
    let harm: Harm = isMisdirected ? Harm.allCases[1 + Int(random.below(UInt64(Harm.allCases.count - 1)))] : .flippedBit
    try damage(position, by: harm, isAtTail: random.oneIn(2))
  }

  /// Takes another member down, so that it misses the entries that `damageTail` will strike.
  private mutating func aimAtTail(of position: Int) {
    let others: [Int] = present.filter { $0 != position && $0 != leader && members[$0].running != nil }
    guard let behind = others.first else { return }
    crash(behind, downFor: 1_000_000_000...1_200_000_000)
    schedule.add(.damageTail(member: position), at: delay(500_000_000, 1_000_000_000))
  }

  /// The power fails everywhere before the kernel has written the member's high-water mark back, and the member's tail
  /// is damaged. The members with sound copies return last.
  mutating func damageTail(of position: Int) throws {
    guard mayDamage(position), members[position].running != nil else { return }
    let mark: [UInt8] = members[position].disk.durableContents(of: markPath)
    for other in present where other != position { crash(other, downFor: 5_000_000_000...7_000_000_000) }
    crash(position, downFor: 20_000_000...200_000_000)
    members[position].disk.overwrite(markPath, with: mark)
    try damage(position, by: random.oneIn(2) ? .flippedBit : .garbledBlock, isAtTail: true)
  }

  private mutating func damage(_ position: Int, by harm: Harm, isAtTail: Bool) throws {
    let disk: SimulatedDisk = members[position].disk
    let segments: [String] = disk.paths.filter { $0.hasSuffix(".wal") && !$0.contains("damaged-") }
    // A member that found its disk full may lack these files.
    guard disk.contents(of: markPath)?.contains(where: { $0 != 0 }) == true,
      disk.contents(of: RecoveredReplica.note(in: "/data")) != nil,
      harm != .olderCopy || !members[position].hasLostPower
    else { return }
    // An audit that has read on still has the entries before the newest snapshot.
    audits[position] = nil
    var before: [RecoveredLog] = [try durableLog(of: position)]
    if members[position].running == nil {
      // The kernel writes back what a killed process has left, which the member has not acknowledged.
      for path in segments + [markPath] { disk.overwrite(path, with: disk.contents(of: path) ?? []) }
      before.append(try durableLog(of: position))
    }
    guard let last = before.last?.lastBatch else { return }
    let isMark: Bool = !isAtTail && !members[position].isDamaged && random.oneIn(8)
    report.diskFaults += 1
    members[position].isDamaged = true
    members[position].hasRottenLog = members[position].running != nil
    let commit: LogIndex = members[position].running?.status.commitIndex ?? members[position].lastCommit
    members[position].damagedCommit = max(members[position].damagedCommit, min(commit, before[0].lastIndex))
    for _ in 0...random.below(3) {
      let path: String = isMark ? markPath : isAtTail ? last.path : segments[Int(random.below(UInt64(segments.count)))]
      let size: Int = disk.contents(of: path)?.count ?? 0
      // Most of a segment may not have been written yet; damage there is nobody's concern.
      let end: Int = path == last.path ? min(size, Int(last.offset) + 64) : size
      guard end > 0 else { continue }
      let place: Int = end - 1 - Int(random.below(UInt64(isAtTail ? min(end, 96) : end)))
      trace("\(name(position))'s \(path) suffers a \(harm) at \(place)")
      try inflict(harm, on: path, at: place, of: position, among: segments)
    }
    try checkDetection(position, before: before)
  }

  private mutating func inflict(_ harm: Harm, on path: String, at place: Int, of position: Int, among files: [String])
    throws
  {
    let disk: SimulatedDisk = members[position].disk
    var bytes: [UInt8] = disk.contents(of: path) ?? []
    let sectorBytes: Int = SimulatedDisk.sectorBytes
    let unit: Int = harm == .misdirectedSector || random.oneIn(2) ? sectorBytes : 8 * sectorBytes
    let block: Range<Int> = (place / unit * unit)..<min(bytes.count, (place / unit + 1) * unit)
    switch harm {
    case .flippedBit: return disk.flipBit(path, at: place, bit: UInt8(random.below(8)))
    case .deletion: return try disk.perform([.remove(path: path), .syncDirectory(path: "/data/wal")])
    case .misdirectedSector:
      let source: [UInt8] = disk.contents(of: files[Int(random.below(UInt64(files.count)))]) ?? []
      guard source.count >= sectorBytes else { return }
      let start: Int = Int(random.below(UInt64(source.count / sectorBytes))) * sectorBytes
      bytes.replaceSubrange(block, with: source[start..<(start + block.count)])
    case .zeroedBlock, .garbledBlock:
      for index in block { bytes[index] = harm == .zeroedBlock ? 0 : UInt8(random.below(256)) }
    case .truncation: bytes.removeSubrange((random.oneIn(2) ? 0 : place)...)
    case .olderCopy: bytes = members[position].olderDisk?.contents(of: path) ?? bytes
    }
    disk.overwrite(path, with: bytes)
  }

  /// Either the damage is noticed, or it changes nothing. A doubtful tail holds no vote and no change of the members,
  /// except that a power loss may have come before such a batch was acknowledged.
  private mutating func checkDetection(_ position: Int, before: [RecoveredLog]) throws {
    // The member notices a log without segments by its file `has-run`.
    guard let after = try? recoverLog(of: position), !after.isNew else {
      return try checkRemains(of: position, on: members[position].disk.durableImage(), before: before)
    }
    for log in before where (after.hardState.term, after.hardState.vote) == (log.hardState.term, log.hardState.vote) {
      if after.entries == log.entries, after.lastIndex == log.lastIndex, after.lastTerm == log.lastTerm { return }
    }
    let known: RecoveredLog = before[0]
    // The last batch before a power loss may be whole, but not yet in the mark, and so not acknowledged.
    let isExact: Bool = !members[position].hasLostPower
    let keepsVote: Bool = (after.hardState.term, after.hardState.vote) == (known.hardState.term, known.hardState.vote)
    let keepsMembers: Bool = !known.entries.contains { $0.index > after.lastIndex && $0.kind == .membership }
    if after.droppedTail != nil, after.doubtTerm ?? .zero == after.hardState.term, !isExact || keepsVote && keepsMembers
    {
      return
    }
    // A batch whose sync has failed may be on the disk, but nobody has heard of it from this member.
    if let synced = members[position].syncedBeforeFailure, synced < known.lastIndex, after.lastIndex >= synced,
      keepsVote
    {
      return
    }
    // A new segment without its header leaves no tail to doubt. It may go unnoticed until something in it is promised.
    let promised: LogIndex = max(members[position].lastAccepted, members[position].damagedCommit)
    if !isExact, after.lastBatch?.path != known.lastBatch?.path, after.lastIndex >= promised,
      keepsVote || votes[known.hardState.term]?[members[position].id] == nil
    {
      return
    }
    throw Violation(
      "member \(members[position].id)'s log was damaged, and this goes unnoticed: it ends at \(after.lastIndex) "
        + "instead of \(known.lastIndex)", now)
  }
}
