import Persistence
import Primitives
import Raft
import SimulatedStorage
import Testing

/// Segments are as large as the load calls for.
@Suite struct SegmentSizingTests {
  static let settings = LogSettings(segmentBytes: 32 << 10, compressionThreshold: nil, smallestSegmentBytes: 4 << 10)

  private func sizes(_ harness: LogHarness) -> [Int] {
    harness.segments.compactMap { harness.disk.contents(of: $0)?.count }
  }

  private func append(_ count: Int, to harness: inout LogHarness) throws {
    for _ in 0..<count {
      try harness.append(makeEntries(harness.log.lastIndex.next.rawValue, bytes: 1000))
      try harness.runMaintenance()
    }
  }

  @Test func aQuietLogKeepsSmallSegments() throws {
    var harness = try LogHarness(settings: Self.settings)
    for _ in 0..<20 {
      try append(3, to: &harness)
      harness.log.endLoadPeriod()
    }
    #expect(Set(sizes(harness)) == [4 << 10])
  }

  @Test func segmentsGrowWithTheLoadAndSparesShrinkAtRest() throws {
    var harness = try LogHarness(settings: Self.settings)
    try append(100, to: &harness)
    #expect(Set(sizes(harness)) == [4 << 10, 8 << 10, 16 << 10, 32 << 10])
    harness.log.endLoadPeriod()
    try harness.runMaintenance()
    #expect(sizes(harness).suffix(2) == [32 << 10, 32 << 10])
    harness.log.endLoadPeriod()
    try harness.runMaintenance()
    #expect(sizes(harness).suffix(3) == [32 << 10, 4 << 10, 4 << 10])
    try append(50, to: &harness)
    #expect(try harness.reopened().recovered.entries == makeEntries(1, count: 150, bytes: 1000))
  }

  /// Earlier releases made all segments of the largest size.
  @Test func aLogOfLargeSegmentsOpensAndGivesUpItsSpares() throws {
    var old = try LogHarness(settings: LogSettings(segmentBytes: 32 << 10, compressionThreshold: nil))
    try append(3, to: &old)
    #expect(sizes(old) == [32 << 10, 32 << 10, 32 << 10])
    old.settings = Self.settings
    var harness = try old.reopened()
    harness.log.endLoadPeriod()
    try harness.runMaintenance()
    #expect(sizes(harness) == [32 << 10, 4 << 10, 4 << 10])
    try append(40, to: &harness)
    #expect(try harness.reopened().recovered.entries == makeEntries(1, count: 43, bytes: 1000))
  }

  @Test func aBatchThatNoSpareHoldsGetsItsOwnSegment() throws {
    var harness = try LogHarness(settings: Self.settings)
    try harness.runMaintenance()
    try harness.append(makeEntries(1, bytes: 10_000))
    try harness.append(makeEntries(2, bytes: 70_000))
    #expect(sizes(harness).suffix(2) == [16 << 10, 96 << 10])
    #expect(try harness.reopened().recovered.entries.map(\.payload.count) == [10_000, 70_000])
  }

  @Test func whereALargeSegmentDoesNotFitSmallOnesAreUsed() throws {
    var harness = try LogHarness(settings: Self.settings)
    try append(100, to: &harness)
    harness.disk.capacity = harness.disk.usedBytes + (20 << 10)
    for _ in 0..<200 where !harness.log.isSpaceLow { try append(1, to: &harness) }
    #expect(harness.log.isSpaceLow)
    #expect(harness.disk.capacity - harness.disk.usedBytes < 4 << 10)
  }

  @Test func onAFullDiskThereIsNoRoomForMoreThanASpareHolds() throws {
    var harness = try LogHarness(settings: Self.settings)
    try harness.runMaintenance()
    harness.disk.capacity = harness.disk.usedBytes
    try append(5, to: &harness)
    #expect(harness.log.isDiskFull && !harness.log.isAtLastSegment)
    #expect(harness.log.hasRoom(for: 3000) && !harness.log.hasRoom(for: 5000))
  }
}
