import Testing

@testable import StoreMember

/// When the processor counts as a member's bottleneck.
@Suite struct SaturationTests {
  /// A thread during 100 ms, with the percentages that it ran and waited, and how often it got a core.
  private static func thread(ran: UInt64, waited: UInt64, slices: UInt64) -> Saturation.ThreadTimes {
    .init(runningNanoseconds: ran * 1_000_000, waitingNanoseconds: waited * 1_000_000, timeSlices: slices)
  }

  private static let idle = thread(ran: 0, waited: 0, slices: 1)
  private static let crowded = thread(ran: 27, waited: 39, slices: 200)

  private static func verdicts(_ samples: [Saturation.ThreadTimes], idlePercent: UInt64 = 0) -> [Bool] {
    var saturation = Saturation()
    return samples.map { sample in
      saturation.sampled([idle, sample], idlePercent: idlePercent, inNanoseconds: 100_000_000)
      return saturation.isSaturated
    }
  }

  @Test(arguments: [
    ("short waits for a core", thread(ran: 37, waited: 30, slices: 620), false),
    ("large responses on a core of its own", thread(ran: 70, waited: 0, slices: 20), false),
    ("little work beside busy neighbours", thread(ran: 5, waited: 20, slices: 50), false),
    ("a thousand clients on shared cores", crowded, true),
    ("a CPU quota", thread(ran: 10, waited: 80, slices: 150), true),
    ("a thread that never sleeps", thread(ran: 100, waited: 0, slices: 0), true),
  ])
  func steadyLoads(load: String, sample: Saturation.ThreadTimes, isSaturated: Bool) {
    #expect(Self.verdicts([sample, sample, sample]) == [false, isSaturated, isSaturated])
  }

  @Test func `single bursts saturate nothing`() {
    #expect(!Self.verdicts([Self.crowded, Self.idle, Self.crowded, Self.idle]).contains(true))
  }

  @Test func `saturation outlasts what batching saves, and ends with the load`() {
    let batched = Self.thread(ran: 15, waited: 15, slices: 200)
    #expect(Self.verdicts([batched, batched]) == [false, false])
    #expect(
      Self.verdicts([Self.crowded, Self.crowded, batched, Self.idle, Self.idle]) == [false, true, true, true, false])
  }

  @Test func `the kernel's counters are read`() throws {
    let earlier = try #require(Saturation.ThreadTimes(schedstat: "1000000 2000000 3"))
    let later = try #require(Saturation.ThreadTimes(schedstat: "5000000 9000000 10"))
    #expect(later.since(earlier) == Self.thread(ran: 4, waited: 7, slices: 7))
    #expect(earlier.since(later) == Saturation.ThreadTimes())
    #expect(Saturation.ThreadTimes(schedstat: "1 x 3") == nil)
  }

  @Test func `waiting beside idle cores is no saturation`() {
    #expect(Self.verdicts([Self.crowded, Self.crowded], idlePercent: 20) == [false, false])
  }

  @Test func `only the cores that the member may use count as idle`() {
    func times(_ idle: Int, _ busy: Int) -> CoreTimes {
      let files = [
        "/proc/self/status": "Name:\tmartlet\nCpus_allowed_list:\t0,2-3\n",
        "/proc/stat": "cpu  9 9 9 9 9 9 9 9\ncpu0 \(busy) 0 0 0 0 0 0 0\ncpu1 0 0 0 \(idle) 0 0 0 0\n"
          + "cpu2 \(busy) 0 0 0 0 0 0 0\ncpu3 0 0 0 0 \(idle) 0 0 0\n",
      ]
      return CoreTimes { files[$0] }
    }
    #expect(times(20, 20).idlePercent(since: times(10, 10)) == 33)
    #expect(CoreTimes { _ in nil }.idlePercent(since: times(10, 10)) == 0)
  }
}
