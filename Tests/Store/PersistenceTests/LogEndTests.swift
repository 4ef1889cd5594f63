import Primitives
import Raft
import SimulatedStorage
import Testing

@testable import Persistence

/// The high-water mark and the trailer: what a log reports when its end is damaged, torn or gone.
@Suite struct LogEndTests {
  /// A log of term 1 with two segments, of which the second holds entries 3 and 4.
  private func makeLog() throws -> LogHarness {
    var harness = try LogHarness(settings: LogSettings(segmentBytes: 1024, compressionThreshold: nil))
    try harness.append(makeEntries(1, bytes: 350), hardState: HardState(term: Term(1), vote: nil, commit: .zero))
    try harness.append(makeEntries(2, bytes: 350))
    try harness.append(makeEntries(3, bytes: 350))
    try harness.append(makeEntries(4))
    return harness
  }

  /// Adds entry 5 beyond the mark, and damages it.
  private func tear(_ harness: inout LogHarness) throws {
    let offset = Int(harness.log.writeOffset)
    try harness.appendUnmarked(makeEntries(5))
    harness.disk.flipBit(harness.segments[1], at: offset + 20)
  }

  private func expectLostTail(_ harness: LogHarness, sourceLocation: SourceLocation = #_sourceLocation) throws {
    let error = #expect(throws: PersistenceError.self, sourceLocation: sourceLocation) { try harness.reopened() }
    #expect(error?.isDamage == true && error?.isLostTail == true, sourceLocation: sourceLocation)
    let inspection = try LogInspection.run(LogHarness.directory, fileSystem: harness.disk) { _ in }
    #expect(inspection.problems.contains { $0.isLostTail }, sourceLocation: sourceLocation)
  }

  @Test(arguments: ["deleted", "empty", "zeroed"]) func aLostNewestSegmentIsDamageAfterAPowerLoss(harm: String) throws {
    let harness = try makeLog()
    harness.disk.crash()
    let path = harness.segments[1]
    harness.disk.overwrite(path, with: [UInt8](repeating: 0, count: harm == "zeroed" ? 1024 : 0))
    if harm == "deleted" { try harness.disk.perform([.remove(path: path)]) }
    try expectLostTail(harness)
  }

  @Test(arguments: [true, false]) func anOlderCopyOfTheNewestSegmentIsDamage(isStopped: Bool) throws {
    var harness = try makeLog()
    let older = try #require(harness.disk.contents(of: harness.segments[1]))
    try harness.append(makeEntries(5))
    if isStopped {
      try harness.log.close(on: harness.disk)
      harness.disk.crash()
    }
    harness.disk.overwrite(harness.segments[1], with: older)
    try expectLostTail(harness)
    // The remedy that the error is printed with.
    try harness.disk.perform([.remove(path: LogHarness.markPath)])
    #expect(try harness.reopened().recovered.lastIndex == LogIndex(4))
  }

  @Test func onlyBatchesThatDoMoreThanAddEntriesSyncTheMark() throws {
    var harness = try makeLog()
    func syncs(_ entries: [Entry], _ hardState: HardState? = nil) throws -> Int {
      let before = harness.disk.syncCount
      try harness.append(entries, hardState: hardState)
      return harness.disk.syncCount - before
    }
    #expect(try syncs(makeEntries(5), HardState(term: Term(1), vote: nil, commit: LogIndex(4))) == 1)
    #expect(try syncs([], HardState(term: Term(1), vote: NodeID(7), commit: LogIndex(4))) == 2)
    #expect(try syncs([], HardState(term: Term(2), vote: NodeID(7), commit: LogIndex(4))) == 2)
    #expect(try syncs(makeEntries(5, term: 2)) == 2)
    #expect(try syncs([Entry(index: LogIndex(6), term: Term(2), kind: .membership, payload: [1])]) == 2)
    #expect(try syncs(makeEntries(7, term: 2)) == 1)
  }

  @Test func aCrashBetweenWritesRaisesNoDoubt() throws {
    var harness = try makeLog()
    try harness.appendUnmarked(makeEntries(5))
    harness.disk.crash()
    let recovered = try harness.reopened().recovered
    #expect(recovered.lastIndex == LogIndex(5) && recovered.doubtTerm == nil && recovered.droppedTail == nil)
  }

  @Test func aDoubtfulTailIsKeptAndRememberedUntilItIsSettled() throws {
    var harness = try makeLog()
    try tear(&harness)
    harness = try harness.reopened()
    #expect(harness.recovered.lastIndex == LogIndex(4) && harness.recovered.doubtTerm == Term(1))
    let copy = try #require(harness.recovered.droppedTail?.copy)
    #expect(harness.disk.contents(of: copy)?.firstRange(of: "5 of term 1".utf8) != nil)
    #expect(try harness.reopened().recovered.droppedTail?.copy == copy)

    try harness.append(makeEntries(5))
    harness.disk.crash()
    harness = try harness.reopened()
    #expect(harness.recovered.doubtTerm == Term(1) && harness.recovered.droppedTail == nil)
    harness.log.endDoubt()
    try harness.append(makeEntries(6))
    harness.disk.crash()
    #expect(try harness.reopened().recovered.doubtTerm == nil)
  }

  /// An earlier release writes neither marks nor trailers, and may have run since the mark was closed.
  @Test(arguments: [true, false]) func aLogOfAnEarlierReleaseOpensWithoutDoubt(hasMark: Bool) throws {
    var harness = try makeLog()
    try harness.log.close(on: harness.disk)
    try harness.appendUnmarked(makeEntries(5))
    harness.disk.flipBit(harness.segments[1], at: Int(harness.log.writeOffset))
    if !hasMark { try harness.disk.perform([.remove(path: LogHarness.markPath)]) }
    for _ in 1...2 {
      let recovered = try harness.reopened().recovered
      #expect(recovered.lastIndex == LogIndex(5) && recovered.doubtTerm == nil && recovered.droppedTail == nil)
    }
    harness.disk.flipBit(harness.segments[1], at: Int(harness.log.writeOffset) - 16)
    try expectLostTail(harness)
  }

  @Test func aDamagedMarkCostsNothing() throws {
    let harness = try makeLog()
    for offset in 0..<HighWaterMark.size {
      harness.disk.flipBit(LogHarness.markPath, at: offset)
      let recovered = try harness.reopened().recovered
      #expect(recovered.lastIndex == LogIndex(4) && recovered.doubtTerm == nil && recovered.harmlessDamage.count == 1)
    }
    #expect(try harness.reopened().recovered.harmlessDamage.isEmpty)
  }

  @Test(arguments: [(0, 0, false), (0, 4096, true), (0, 12288, true), (1, 0, true), (1, 8192, true)])
  func aBadSectorStopsTheStartOnlyIfItHoldsBatches(file: Int, offset: UInt64, starts: Bool) throws {
    var harness = try LogHarness(settings: LogSettings(segmentBytes: 16384, compressionThreshold: nil))
    try harness.append(makeEntries(1))
    try harness.runMaintenance()
    let bad = harness.segments[file]
    harness.disk.setFault { operation in
      guard case .read(bad, let start, let count) = operation, start < offset + 4096, start + UInt64(count) > offset
      else { return nil }
      var error = PersistenceError(.io, "Input/output error", path: bad)
      error.isBadSector = true
      return error
    }
    guard starts else {
      let error = #expect(throws: PersistenceError.self) { try harness.reopened() }
      #expect(error?.isBadSector == true && error?.isLostTail == false)
      return
    }
    harness = try harness.reopened()
    #expect(harness.recovered.entries == makeEntries(1) && harness.recovered.harmlessDamage.map(\.path) == [bad])
    try harness.append(makeEntries(2))
    harness.log.release(through: LogIndex(1))
    try harness.runMaintenance()
    #expect(!harness.segments.contains(bad))
  }
}
