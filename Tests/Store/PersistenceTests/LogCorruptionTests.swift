import Persistence
import Primitives
import Raft
import SimulatedStorage
import Testing

/// Torn or corrupt: the rule at every byte of a small log.
@Suite struct LogCorruptionTests {
  /// Three segments with two batches each, every batch with one entry of its own.
  static func makeLog() throws -> (harness: LogHarness, ends: [(segment: Int, end: Int)]) {
    var harness = try LogHarness(
      settings: LogSettings(segmentBytes: 1024, compressionThreshold: nil))
    var ends: [(segment: Int, end: Int)] = []
    for index in 1...6 as ClosedRange<UInt64> {
      try harness.append(
        makeEntries(index, bytes: 350),
        hardState: HardState(term: Term(1), vote: nil, commit: LogIndex(index - 1)))
      let whole = (harness.segments.count - 1) * 1024
      ends.append((harness.segments.count - 1, Int(harness.log.bytesInUse) - whole))
    }
    return (harness, ends)
  }

  @Test func damageIsCorruptionAtEveryByte() throws {
    let (harness, ends) = try Self.makeLog()
    try #require(ends.map(\.segment) == [0, 0, 1, 1, 2, 2])
    let expected = try harness.reopened().recovered.entries
    for (segment, path) in harness.segments.enumerated() {
      let lastEnd = ends.last { $0.segment == segment }?.end ?? 0
      let sound = try #require(harness.disk.contents(of: path))
      // The batches' padding isn't covered; nobody reads it.
      for offset in 0..<1024 {
        for bit in [0, 5] as [UInt8] {
          harness.disk.flipBit(path, at: offset, bit: bit)
          defer { harness.disk.overwrite(path, with: sound) }
          do {
            let entries = try harness.reopened().recovered.entries
            let isData = offset < lastEnd - 7
            #expect(
              entries == expected && (!isData || Self.isPadding(offset, ends, segment)),
              "segment \(segment), byte \(offset), bit \(bit)")
          } catch let error as PersistenceError {
            // Without an earlier segment the log begins too late.
            let isHeader = segment < 2 && offset < 128
            #expect(
              error.code == .corrupt || (isHeader && error.code == .gap),
              "byte \(offset): \(error)")
            #expect(error.path != nil)
          }
        }
      }
    }
  }

  /// Whether the byte lies in the few zeros between two batches.
  static func isPadding(_ offset: Int, _ ends: [(segment: Int, end: Int)], _ segment: Int) -> Bool {
    ends.contains { $0.segment == segment && offset < $0.end && offset >= $0.end - 7 }
  }

  /// A recycled segment still holds what clients wrote. Checking each of these headers by itself took hours.
  @Test("A member starts though the log's end is followed by what looks like batches", .timeLimit(.minutes(60)))
  func hostileRest() throws {
    var harness = try LogHarness(
      settings: LogSettings(segmentBytes: 16 << 20, compressionThreshold: nil, smallestSegmentBytes: 16 << 20))
    try harness.append(makeEntries(1))
    let path = harness.segments[0]
    let header = try #require(harness.disk.contents(of: path))[128...]
    var junk = [0, 0, 0x80, 0, header[128 + 12], header[128 + 13], header[128 + 14], 0] + [UInt8](repeating: 0, count: 8)
    while junk.count < 8 << 20 { junk += junk }
    for place in [4096, 7 << 20] as [UInt64] {
      try harness.disk.perform([.write(path: path, offset: place, bytes: .array(junk))])
    }
    #expect(try harness.reopened().recovered.entries == makeEntries(1))
  }

  @Test func aTornLastBatchIsCutAtEveryLength() throws {
    let (harness, ends) = try Self.makeLog()
    let path = harness.segments[2]
    let whole = try #require(harness.disk.contents(of: path))
    let expected = try harness.reopened().recovered.entries
    for length in ends[4].end..<(ends[5].end - 7) {
      let torn = whole[..<length] + [UInt8](repeating: 0, count: whole.count - length)
      harness.disk.overwrite(path, with: [UInt8](torn))
      harness.disk.overwrite(LogHarness.markPath, with: [])
      var again = try harness.reopened()
      #expect(again.recovered.entries == [Entry](expected.dropLast()))
      // The log goes on over the torn batch.
      try again.append(makeEntries(6, term: 2))
      let third = try again.reopened()
      #expect(third.recovered.entries == expected.dropLast() + makeEntries(6, term: 2))
    }
  }

  @Test func aTornFirstBatchOfASegmentLeavesTheSegmentUnused() throws {
    let (harness, _) = try Self.makeLog()
    var seventh = try harness.reopened()
    let mark = try #require(seventh.disk.contents(of: LogHarness.markPath))
    try seventh.append(makeEntries(7, bytes: 350))
    let path = try #require(seventh.segments.last)
    let whole = try #require(seventh.disk.contents(of: path))
    for sectors in 0...1 {
      let kept = sectors * 512
      seventh.disk.overwrite(
        path, with: [UInt8](whole[..<kept] + [UInt8](repeating: 0, count: 1024 - kept)))
      seventh.disk.overwrite(LogHarness.markPath, with: mark)
      let again = try seventh.reopened()
      // The batch has 400 bytes: with the first sector it is whole.
      #expect(again.recovered.entries.count == 6 + sectors)
    }
  }

  /// A client may store the bytes of a log as a value. Where a torn batch leaves them on disk they must
  /// not look like a later batch.
  @Test func aBatchInsideAValueIsNotABatch() throws {
    var harness = try LogHarness(
      settings: LogSettings(segmentBytes: 8192, compressionThreshold: nil))
    try harness.append(makeEntries(1, bytes: 100))
    let path = harness.segments[0]
    let log = try #require(harness.disk.contents(of: path))
    for shift in 0..<8 {
      var payload = [UInt8](repeating: 0, count: shift)
      payload += log[..<1000]
      let before = harness.log.bytesInUse
      try harness.appendUnmarked([Entry(index: LogIndex(2), term: Term(1), payload: payload)])
      harness.disk.flipBit(path, at: Int(before) + 8)
      let again = try harness.reopened()
      #expect(again.recovered.entries == makeEntries(1, bytes: 100))
      harness = again
    }
  }

  @Test func batchesOfAnEarlierUseAreNotLaterBatches() throws {
    // Fill, release and reuse, then tear the last batch at each sector: what lies behind is old.
    for count in 1...12 {
      var harness = try LogHarness(
        settings: LogSettings(segmentBytes: 2048, compressionThreshold: nil))
      for index in 1...(12 + UInt64(count)) {
        try harness.append(makeEntries(index, bytes: 300))
        harness.log.release(through: LogIndex(index - 1))
        try harness.runMaintenance()
      }
      let last = 12 + UInt64(count)
      let job = harness.log.append(hardState: nil, entries: makeEntries(last + 1, bytes: 300))
      harness.disk.failPower(after: 1)
      _ = job.perform(on: harness.disk)
      harness.disk.crash()
      let again = try harness.reopened(snapshotIndex: LogIndex(last - 1), snapshotTerm: Term(1))
      #expect(again.recovered.lastIndex.rawValue >= last)
      #expect(again.recovered.entries.first == makeEntries(last, bytes: 300)[0])
    }
  }

  /// A log of small segments that are used again and again: all but its last entry is released.
  private static func recycledLog(through last: UInt64, bytes: Int) throws -> LogHarness {
    var harness = try LogHarness(
      settings: LogSettings(segmentBytes: 2048, compressionThreshold: nil))
    for index in 1...last {
      try harness.append(makeEntries(index, bytes: bytes))
      harness.log.release(through: LogIndex(index - 1))
      try harness.runMaintenance()
    }
    return harness
  }

  /// Seed 581 of the grown simulator: a write that failed halfway through the header of a recycled segment
  /// left whole batches of its last use behind. They were taken for ones that the log had lost.
  @Test func aHalfWrittenHeaderOverReleasedBatchesIsNotCorruption() throws {
    var found = 0
    for count in 1...12 as ClosedRange<UInt64> {
      let last = 12 + count
      var harness = try Self.recycledLog(through: last, bytes: 300)
      let job = harness.log.append(hardState: nil, entries: makeEntries(last + 1, bytes: 300))
      guard case .writeEnd(let path, offset: 0, let bytes)? = job.operations.first else { continue }
      found += 1
      let half = bytes.withUnsafeBytes { [UInt8]($0.prefix(60)) }
      try harness.disk.perform([
        .write(path: path, offset: 0, bytes: .array(half)), .syncData(path: path),
      ])
      let again = try harness.reopened(snapshotIndex: LogIndex(last - 1), snapshotTerm: Term(1))
      #expect(again.recovered.entries == makeEntries(last, bytes: 300))
    }
    #expect(found > 0)
  }

  /// Seed 51: power failed while the first batch of a recycled segment was written, and of its two sectors only the
  /// second reached the disk. The first still had the header of the last use, whose batches were damaged now, and the
  /// member refused its log as corrupt, though a snapshot covered all that the segment had held.
  @Test func aRecycledSegmentThatLostItsFirstSectorIsNotCorruption() throws {
    var found = 0
    for count in 1...12 as ClosedRange<UInt64> {
      let last = 12 + count
      var harness = try Self.recycledLog(through: last, bytes: 400)
      let job = harness.log.append(hardState: nil, entries: makeEntries(last + 1, bytes: 600))
      guard case .writeEnd(let path, offset: 0, let bytes)? = job.operations.first else { continue }
      found += 1
      let rest = bytes.withUnsafeBytes { [UInt8]($0.dropFirst(SimulatedDisk.sectorBytes)) }
      try harness.disk.perform([
        .write(path: path, offset: UInt64(SimulatedDisk.sectorBytes), bytes: .array(rest)),
        .syncData(path: path),
      ])
      var again = try harness.reopened(snapshotIndex: LogIndex(last - 1), snapshotTerm: Term(1))
      #expect(again.recovered.entries == makeEntries(last, bytes: 400))
      // The file is used again.
      try again.append(makeEntries(last + 1, count: 4, bytes: 400))
      let third = try again.reopened(snapshotIndex: LogIndex(last - 1), snapshotTerm: Term(1))
      #expect(third.recovered.entries == makeEntries(last, count: 5, bytes: 400))
    }
    #expect(found > 0)
  }

  /// Seed 1031: a released segment had been removed, an older one's header was still there, and the newest one's was
  /// damaged. Its batches were taken for ones of an old use, as they weren't of the generation next to the newest
  /// header's, and the log for one that a snapshot had overtaken: acknowledged entries were gone without a word.
  @Test func aDamagedHeaderBehindARemovedSegmentIsCorruption() throws {
    let (harness, _) = try Self.makeLog()
    let segments = harness.segments
    try harness.disk.perform([
      .remove(path: segments[1]), .syncDirectory(path: LogHarness.directory),
    ])
    let sound = try harness.reopened(snapshotIndex: LogIndex(4), snapshotTerm: Term(1))
    #expect(sound.recovered.entries == makeEntries(5, bytes: 350) + makeEntries(6, bytes: 350))
    harness.disk.flipBit(segments[2], at: 10)
    #expect(throws: PersistenceError.self) {
      try harness.reopened(snapshotIndex: LogIndex(4), snapshotTerm: Term(1))
    }
  }

  /// Seed 9965: a segment's header had gone astray and lay over the next one's. That one was taken for the first, none of
  /// its batches for the log's, and acknowledged entries were gone without a word.
  @Test func aHeaderThatLiesOverTheNextOneIsCorruption() throws {
    let (harness, _) = try Self.makeLog()
    let segments = harness.segments
    let header = try #require(harness.disk.contents(of: segments[1])).prefix(128)
    var last = try #require(harness.disk.contents(of: segments[2]))
    last.replaceSubrange(0..<128, with: header)
    harness.disk.overwrite(segments[2], with: last)
    harness.disk.flipBit(segments[1], at: 10)
    let error = #expect(throws: PersistenceError.self) { try harness.reopened() }
    #expect(error?.code == .corrupt)
    // Who inspects the directory learns it, too.
    harness.disk.killProcess()
    let inspection = try LogInspection.run(LogHarness.directory, fileSystem: harness.disk) { _ in }
    #expect(inspection.problems.contains { $0.path == segments[2] && $0.message.contains("stale header") })
  }

  /// With an older header, the newest segment passes for a released one: right before the log, or before a gap.
  @Test(arguments: [1, 2]) func anOldHeaderOnTheNewestSegmentIsCorruption(released: Int) throws {
    var (harness, _) = try Self.makeLog()
    for index: UInt64 in 7...8 { try harness.append(makeEntries(index, bytes: 350)) }
    let segments = harness.segments
    try #require(segments.count == 4)
    let header = try #require(harness.disk.contents(of: segments[0])).prefix(128)
    for path in segments[..<released] { harness.disk.overwrite(path, with: [UInt8](repeating: 0, count: 1024)) }
    #expect(try harness.reopened(snapshotIndex: LogIndex(4), snapshotTerm: Term(1)).recovered.lastIndex == LogIndex(8))
    var newest = try #require(harness.disk.contents(of: segments[3]))
    newest.replaceSubrange(0..<128, with: header)
    harness.disk.overwrite(segments[3], with: newest)
    let error = #expect(throws: PersistenceError.self) {
      try harness.reopened(snapshotIndex: LogIndex(4), snapshotTerm: Term(1))
    }
    #expect(error?.code == .corrupt && error?.path == segments[3])
  }

  @Test func aHeaderFromBeforeARepairIsCorruption() throws {
    let (old, _) = try Self.makeLog()
    let header = try #require(old.disk.contents(of: old.segments[2])).prefix(128)
    let (path, kept) = (old.segments[0], LogHarness.directory + "/damaged-0")
    try old.disk.perform(
      [.createDirectory(path: kept)] + old.segments.map { .rename(from: $0, to: "\(kept)/\($0.suffix(20))") })
    var harness = try old.reopened(snapshotIndex: LogIndex(6), snapshotTerm: Term(1))
    try harness.append(makeEntries(7))
    var bytes = try #require(harness.disk.contents(of: path))
    bytes.replaceSubrange(0..<128, with: header)
    harness.disk.overwrite(path, with: bytes)
    let error = #expect(throws: PersistenceError.self) {
      try harness.reopened(snapshotIndex: LogIndex(6), snapshotTerm: Term(1))
    }
    #expect(error?.code == .corrupt)
  }

  /// Seeds 18762 and 18967: the newest segment's header had gone astray and lay over a released segment. That one was taken
  /// for the log's end, without anything in it, and what the newest held was gone without a word.
  @Test func aHeaderThatLiesOverAReleasedSegmentIsCorruption() throws {
    let (harness, _) = try Self.makeLog()
    let segments = harness.segments
    let header = try #require(harness.disk.contents(of: segments[2])).prefix(128)
    var released = try #require(harness.disk.contents(of: segments[0]))
    released.replaceSubrange(0..<128, with: header)
    harness.disk.overwrite(segments[0], with: released)
    harness.disk.flipBit(segments[2], at: 10)
    let error = #expect(throws: PersistenceError.self) {
      try harness.reopened(snapshotIndex: LogIndex(2), snapshotTerm: Term(1))
    }
    #expect(error?.code == .corrupt)
  }

  /// What the snapshot doesn't cover is needed: there, damage stays corruption.
  @Test func damageBehindTheSnapshotIsCorruption() throws {
    let (harness, _) = try Self.makeLog()
    let first = harness.segments[0]
    harness.disk.flipBit(first, at: 300)
    for index in 0...1 as ClosedRange<UInt64> {
      #expect(throws: PersistenceError.self) {
        try harness.reopened(snapshotIndex: LogIndex(index), snapshotTerm: Term(index == 0 ? 0 : 1))
      }
    }
    let covered = try harness.reopened(snapshotIndex: LogIndex(2), snapshotTerm: Term(1))
    #expect(covered.recovered.entries == (3...6).flatMap { makeEntries($0, bytes: 350) })
  }

  /// Found by the model (`LogModelTests`, seed 1033). Released segments keep their header until the first write of their
  /// next use reaches the disk, and that may arrive without it. What a segment ended with may be later than the snapshot
  /// and still nobody's: the next segment began with replacing it.
  @Test(arguments: [true, false]) func damageInAReleasedSegmentIsNotCorruption(isReplaced: Bool) throws {
    var harness = try LogHarness(settings: LogSettings(segmentBytes: 1024, compressionThreshold: nil))
    try harness.append(makeEntries(1, bytes: 350))
    let second = harness.log.bytesInUse
    try harness.append(makeEntries(2, bytes: 350))
    let rest = isReplaced ? makeEntries(2, count: 2, term: 2, bytes: 150) : makeEntries(3, count: 2, bytes: 150)
    try harness.append(rest)
    try #require(harness.segments.count == 2)
    harness.disk.flipBit(harness.segments[0], at: Int(second) + 30)
    if isReplaced {
      #expect(try harness.reopened(snapshotIndex: LogIndex(1), snapshotTerm: Term(1)).recovered.entries == rest)
    } else {
      // Entry 2 is nowhere else.
      let error = #expect(throws: PersistenceError.self) {
        try harness.reopened(snapshotIndex: LogIndex(1), snapshotTerm: Term(1))
      }
      #expect(error?.code == .corrupt)
      #expect(try harness.reopened(snapshotIndex: LogIndex(2), snapshotTerm: Term(1)).recovered.entries == rest)
    }
  }
}
