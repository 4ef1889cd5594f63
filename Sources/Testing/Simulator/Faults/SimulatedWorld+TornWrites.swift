import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

// Writes that a power loss interrupts. Writes are so short that chance alone would seldom tear one.

extension SimulatedWorld {
  /// Leaves some sectors of one more batch in the log of a member that has just lost power.
  mutating func tearNextWrite(of position: Int) {
    guard !members[position].isDamaged, let path = (try? recoverLog(of: position))?.lastBatch?.path,
      let snapshot = audits[position]?.snapshot, var bytes = members[position].disk.contents(of: path)
    else { return }
    let image: SimulatedDisk = members[position].disk.durableImage()
    var log: WriteAheadLog? = try? WriteAheadLog.recover(
      directory: "/data/wal", identity: LogIdentity(clusterID: cluster, memberID: members[position].id),
      snapshotIndex: snapshot.index, snapshotTerm: snapshot.term, fileSystem: image,
      settings: LogSettings(segmentBytes: swarm.bounds.segmentBytes, preparedSegments: 1)
    ).log
    guard let index = log?.lastIndex.next, let term = log?.hardState.term, image.contents(of: path) == bytes else {
      return
    }
    let size: Int = SimulatedDisk.sectorBytes
    let payload: [UInt8] = (0..<(2 * size + Int(random.below(UInt64(size))))).map { _ in UInt8(random.below(256)) }
    _ = log?.append(hardState: nil, entries: [Entry(index: index, term: term, payload: payload)]).perform(on: image)
    let whole: [UInt8] = image.contents(of: path) ?? bytes
    let changed: [Range<Int>] = stride(from: 0, to: bytes.count, by: size).map { $0..<min($0 + size, bytes.count) }
      .filter { bytes[$0] != whole[$0] }
    // The batch may have gone to a new segment.
    guard let first = changed.first else { return }
    trace("\(name(position))'s next write is torn")
    for sector in [first] + changed.dropFirst(2).filter({ _ in random.oneIn(2) }) { bytes[sector] = whole[sector] }
    members[position].disk.overwrite(path, with: bytes)
  }

  /// Some of these members lose power in the middle of a write.
  mutating func tearWrites(among positions: [Int]) {
    for position in positions where members[position].running != nil && !random.oneIn(3) {
      let isWriting: Bool = members[position].running?.logJob != nil
      crash(position)
      if !isWriting { tearNextWrite(of: position) }
    }
  }

  /// A member's `--torn-write-timeout`. Half of the seeds have a timeout that is shorter than most outages.
  ///
  /// The store promises to survive damage that looks exactly like a torn write only without a timeout.
  func tornWriteTimeout(of position: Int, hasTornTail: Bool) -> Duration? {
    if members[position].isDamaged, hasTornTail { return nil }
    return report.seed % 2 == 0 ? ReplicaSettings().tornWriteTimeout : .seconds(1)
  }
}
