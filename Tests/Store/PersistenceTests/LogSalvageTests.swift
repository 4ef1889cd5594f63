import Primitives
import Raft
import SimulatedStorage
import Testing

@testable import Persistence

/// What is left of a log that recovery refuses, and the log that is rebuilt from it.
@Suite struct LogSalvageTests {
  /// A log with one entry in each batch, and four batches in each segment.
  private struct History {
    static let vote = NodeID(0xB)
    var harness: LogHarness
    /// The files after each entry, and where that entry's batch lies. Position 0 is the empty log.
    var files: [[String: [UInt8]]] = []
    var places: [(path: String, bytes: Range<Int>)] = []

    init() throws {
      harness = try LogHarness(settings: LogSettings(segmentBytes: 1024, compressionThreshold: nil))
      try harness.runMaintenance()
      for index: UInt64 in 0...11 {
        let state = HardState(term: Term(1), vote: Self.vote, commit: LogIndex(index))
        if index > 0 { try harness.append(makeEntries(index, bytes: 169), hardState: state) }
        files.append(harness.disk.paths.reduce(into: [:]) { $0[$1] = harness.disk.contents(of: $1) })
        let end = Int(harness.log.writeOffset)
        places.append((harness.log.segments.last!.path, (end - 200)..<end))
      }
      harness.disk.overwrite(LogHarness.markPath, with: files[11][LogHarness.markPath]!)
    }

    func remains(_ disk: SimulatedDisk, snapshot: UInt64, alone: Bool, copy: Bool = false) throws -> LogRemains {
      let voters = [LogHarness.identity.memberID] + (alone ? [] : [Self.vote])
      let metadata = SnapshotMetadata(
        index: LogIndex(snapshot), term: Term(min(snapshot, 1)), membership: Membership(voters: voters))
      return try .find(
        in: LogHarness.directory, identity: LogHarness.identity, behind: metadata, mayBeCopy: copy, on: disk)
    }

    func finish(_ disk: SimulatedDisk) throws {
      try disk.perform([.createDirectory(path: "/old"), .createDirectory(path: "/data/wal/rebuilding")])
      try LogRemains.finishRebuilding(in: LogHarness.directory, movingOldSegmentsTo: { "/old" }, on: disk)
    }

    func recover(_ disk: SimulatedDisk, _ snapshot: SnapshotMetadata) throws -> RecoveredLog {
      try LogHarness(disk: disk, snapshotIndex: snapshot.index, snapshotTerm: snapshot.term).recovered
    }

    /// The verdict and the last entry. The rebuilt log must hold exactly the entries through that one.
    func outcome(_ disk: SimulatedDisk, snapshot: UInt64, alone: Bool, copy: Bool = false) throws -> String {
      let disk = disk.durableImage()
      let found = try remains(disk, snapshot: snapshot, alone: alone, copy: copy)
      try found.rebuild(isInDoubt: false, settings: harness.settings, on: disk)
      try finish(disk)
      let log = try recover(disk, found.snapshot)
      let entries = makeEntries(snapshot + 1, count: Int(found.lastIndex.rawValue - snapshot), bytes: 169)
      let keepsVote = alone || found.verdict != .complete || log.hardState.vote == Self.vote
      return log.entries == entries && keepsVote ? "\(found.verdict) \(found.lastIndex)" : "a wrong log"
    }
  }

  @Test(arguments: [true, false]) func aDamagedBatchCostsNothingIfTheSnapshotCoversIt(alone: Bool) throws {
    let history = try History()
    for entry in 1...11 {
      let disk = history.harness.disk.durableImage()
      disk.flipBit(history.places[entry].path, at: history.places[entry].bytes.lowerBound + 50)
      for snapshot in 0...11 {
        // The last batch may have held a vote.
        let isComplete = entry <= snapshot && (alone || entry < 11)
        let expected = isComplete ? "complete 11" : "incomplete \(max(entry - 1, snapshot))"
        let outcome = try history.outcome(disk, snapshot: UInt64(snapshot), alone: alone, copy: true)
        #expect(outcome == expected, "entry \(entry), snapshot \(snapshot)")
      }
    }
  }

  @Test func headersAndUnusedEndsAreNotNeeded() throws {
    let history = try History()
    let end = history.places[11].bytes.upperBound
    // The entry whose segment is harmed, the bytes that stay of it, and the outcome.
    let cases: [(Int, Range<Int>, String)] = [
      (1, 0..<1000, "complete 11"), (5, 128..<1024, "complete 11"), (11, 128..<1024, "complete 11"),
      (11, 0..<(end + 8), "complete 11"), (11, 0..<end, "incomplete 11"), (11, 0..<(end - 8), "incomplete 10"),
      (11, 0..<0, "incomplete 8"), (5, 0..<0, "incomplete 4"),
    ]
    for (entry, kept, expected) in cases {
      let (disk, path) = (history.harness.disk.durableImage(), history.places[entry].path)
      disk.overwrite(path, with: [UInt8](repeating: 0, count: kept.lowerBound) + history.files[11][path]![kept])
      #expect(try history.outcome(disk, snapshot: 0, alone: false) == expected, "\(entry) \(kept)")
    }
  }

  /// The hole held the batch that replaced entry 12, so the old entry 12 must not be joined to the new entry 13.
  @Test func aHoleBetweenTwoTermsIsNotBridged() throws {
    var history = try History()
    let state = HardState(term: Term(2), vote: History.vote, commit: LogIndex(11))
    try history.harness.append(makeEntries(12, bytes: 169))
    try history.harness.append(makeEntries(12, term: 2), hardState: state)
    history.harness.disk.flipBit(history.places[11].path, at: Int(history.harness.log.writeOffset) - 16)
    try history.harness.append(makeEntries(13, term: 2), hardState: state)
    #expect(try history.outcome(history.harness.disk, snapshot: 0, alone: false) == "incomplete 12")
  }

  @Test func aCopyHasAllEntriesFromBeforeItBegan() throws {
    let history = try History()
    var random = RandomSource(seed: 1)
    for round in 0..<200 {
      let disk = history.harness.disk.durableImage()
      let began = Int(random.below(11))
      for path in disk.paths {
        let early = began + Int(random.below(UInt64(12 - began)))
        let late = early + Int(random.below(UInt64(12 - early)))
        let halves = history.files[early][path]!.prefix(512) + history.files[late][path]!.dropFirst(512)
        disk.overwrite(path, with: Array(halves))
      }
      let words = try history.outcome(disk, snapshot: 0, alone: false, copy: true).split(separator: " ")
      #expect(words[0] != "incomplete" && Int(words[1]) ?? -1 >= began, "round \(round): \(words)")
    }
  }

  @Test func anOlderSegmentIsALossUnlessARunningMemberWasCopied() throws {
    let history = try History()
    let (disk, path) = (history.harness.disk, history.places[11].path)
    // The reader has overtaken the write of entry 10.
    disk.overwrite(path, with: Array(history.files[10][path]![..<512] + history.files[9][path]![512...]))
    var outcomes = try [true, false].map { try history.outcome(disk, snapshot: 0, alone: true, copy: $0) }
    try history.harness.log.close(on: disk)
    outcomes.append(try history.outcome(disk, snapshot: 0, alone: true, copy: true))
    #expect(outcomes == ["copied 9", "incomplete 9", "incomplete 9"])
  }

  @Test func aCopyMayEndInATailThatItsOriginalHadDropped() throws {
    let history = try History()
    let (disk, last) = (history.harness.disk, history.places[11])
    disk.flipBit(last.path, at: last.bytes.lowerBound + 50)
    disk.overwrite(LogHarness.markPath, with: history.files[10][LogHarness.markPath]!)
    _ = try history.harness.reopened()
    disk.overwrite(LogHarness.markPath, with: history.files[11][LogHarness.markPath]!)
    #expect(try history.outcome(disk, snapshot: 0, alone: false, copy: true) == "copied 10")
  }

  @Test func aPowerLossDuringTheRebuildingLosesNothing() throws {
    let history = try History()
    history.harness.disk.flipBit(history.places[1].path, at: 200)
    for operations in 1... {
      let disk = history.harness.disk.durableImage()
      let remains = try history.remains(disk, snapshot: 2, alone: false)
      disk.failPower(after: operations)
      try? remains.rebuild(isInDoubt: false, settings: history.harness.settings, on: disk)
      if (try? history.finish(disk)) != nil { break }
      disk.crash()
      // A release that knows nothing of the rebuilding finds the whole log, or none.
      let unfinished = try? history.recover(disk.durableImage(), remains.snapshot)
      let isSafe = unfinished.map { $0.isNew || $0.lastIndex == LogIndex(11) } ?? true
      try history.finish(disk)
      let outcome = try history.outcome(disk, snapshot: 2, alone: false)
      #expect(isSafe && outcome == "complete 11", "after \(operations) operations: \(outcome)")
    }
  }
}
