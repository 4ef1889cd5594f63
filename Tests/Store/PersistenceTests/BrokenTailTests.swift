import Primitives
import Raft
import SimulatedStorage
import Testing

@testable import Persistence

/// Which doubtful tails pass for torn writes.
@Suite struct BrokenTailTests {
  /// A log whose last batch, beyond the mark, lies at `batch`.
  private struct Sample {
    var harness: LogHarness
    let before: [UInt8]
    let after: [UInt8]
    let batch: Range<Int>
    let mark: [UInt8]

    init(first: Int = 100, last: Int = 1500, isReused: Bool = false, kibibytes: UInt64 = 4) throws {
      harness = try LogHarness(settings: LogSettings(segmentBytes: kibibytes << 10, compressionThreshold: nil))
      try harness.append(makeEntries(1, bytes: first), hardState: HardState(term: Term(1)))
      let start = Int(harness.log.writeOffset)
      var bytes = harness.disk.contents(of: harness.segments[0])!
      if isReused { for place in (start + Trailer.size)..<bytes.count { bytes[place] = 0x55 } }
      (before, mark) = (bytes, harness.disk.contents(of: LogHarness.markPath)!)
      try harness.appendUnmarked([Entry(index: LogIndex(2), term: Term(1), payload: [UInt8](repeating: 7, count: last))]
      )
      after = harness.disk.contents(of: harness.segments[0])!
      batch = start..<Int(harness.log.writeOffset)
    }

    func reopened(_ change: (inout [UInt8]) -> Void) throws -> LogHarness {
      var bytes = after
      change(&bytes)
      harness.disk.overwrite(harness.segments[0], with: bytes)
      harness.disk.overwrite(LogHarness.markPath, with: mark)
      return try harness.reopened()
    }
  }

  private func verdict(_ harness: LogHarness) -> String {
    harness.recovered.doubtTerm == nil ? "sound" : harness.recovered.isTorn ? "torn" : "damaged"
  }

  /// The batch moves across a sector's border, which so falls into its header, and before its trailer.
  @Test(arguments: [false, true]) func noChoiceOfSectorsLooksDamaged(isReused: Bool) throws {
    var verdicts: Set<String> = []
    for first in stride(from: 320, through: 384, by: 8) {
      let sample = try Sample(first: first, last: 1000, isReused: isReused)
      for lost in 1..<16 {
        let harness = try sample.reopened { bytes in
          for number in 0..<4 where lost >> number & 1 == 1 {
            let sector = (number * 512)..<(number * 512 + 512)
            bytes[sector] = sample.before[sector]
          }
        }
        verdicts.formUnion([verdict(harness), verdict(try harness.reopened())])
      }
    }
    #expect(verdicts == ["sound", "torn"])
  }

  @Test(arguments: [40, 1500]) func noFlippedBitLooksTorn(bytes: Int) throws {
    let sample = try Sample(last: bytes)
    let (start, end) = (sample.batch.lowerBound, sample.batch.upperBound)
    for place in Array(start..<(start + 20)) + [(start + end) / 2, end - 9, end, end + 7] {
      for bit: UInt8 in [1, 8, 128] {
        #expect(verdict(try sample.reopened { $0[place] ^= bit }) == "damaged", "\(place)")
      }
    }
  }

  @Test func anUnusedSegmentShowsAGarbledSector() throws {
    let sample = try Sample(kibibytes: 72)
    for sector in [512..<1024, 1536..<2048] {
      for (byte, expected) in [(UInt8(0), "torn"), (9, "damaged")] {
        #expect(verdict(try sample.reopened { for place in sector { $0[place] = byte } }) == expected)
      }
    }
  }

  @Test func aLaterBatchShowsThatTheWriteWasFinished() throws {
    var sample = try Sample()
    try sample.harness.appendUnmarked(makeEntries(3, bytes: 1000))
    var both = sample.harness.disk.contents(of: sample.harness.segments[0])!
    for place in [512..<1024, 2048..<4096].joined() { both[place] = 0 }
    #expect(verdict(try sample.reopened { $0 = both }) == "damaged")
  }

  @Test(arguments: ["torn", "damaged"]) func theVerdictOutlastsRestartsAndTornWrites(expected: String) throws {
    var harness = try Sample().reopened { bytes in
      if expected == "damaged" { bytes[600] ^= 1 } else { for place in 512..<4096 { bytes[place] = 0 } }
    }
    try harness.log.close(on: harness.disk)
    harness = try harness.reopened()
    try harness.append([], hardState: HardState(term: Term(2)))
    harness.disk.crash()
    harness = try harness.reopened()
    #expect(verdict(harness) == expected && harness.recovered.droppedTail == nil)
    try harness.appendUnmarked(makeEntries(2, bytes: 1000))
    let head = harness.disk.contents(of: harness.segments[0])![..<512]
    harness.disk.overwrite(harness.segments[0], with: head + [UInt8](repeating: 0, count: 4096 - 512))
    #expect(verdict(try harness.reopened()) == expected)
  }
}
