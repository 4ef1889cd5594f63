import Primitives
import Replica
import Testing

@testable import EtcdServer

/// Which clients' reads wait for a larger ReadIndex round.
@Suite struct ReadWindowTests {
  private static func at(_ microseconds: Int) -> Instant {
    Instant(nanoseconds: UInt64(1_000_000_000_000 + microseconds * 1_000))
  }

  /// The window in microseconds, `pause` after 640 socket reads that came `gap` apart.
  private static func window(gap: Int, pause: Int = 0, longest: Int = 6, turnaround: (Int) -> Int) -> Int {
    var pace = ReadPace()
    let wait = BatchWait(nanoseconds: UInt64(longest) * 1_000_000)
    for read in 1...640 {
      pace.noteTurnaround(from: at(read * gap - turnaround(read)), to: at(read * gap), within: wait)
    }
    let now = at(640 * gap + pause)
    pace.asked(for: 1, at: now)
    pace.answered(askedAt: now, at: now)
    guard case .wait(let end) = pace.decide(for: 1, within: .saturated, at: now) else { return 0 }
    return Int(end.nanoseconds(since: now) / 1_000)
  }

  @Test func `a busy loop waits a quarter of its clients' turnaround, up to the limit`() {
    #expect(Self.window(gap: 500) { _ in 8_000 } == 2_000)
    #expect(Self.window(gap: 500) { _ in 100_000 } == 6_000)
    #expect(Self.window(gap: 500, longest: 0) { _ in 100_000 } == 0)
  }

  @Test func `clients that send again at once don't wait, not even beside one that was idle`() {
    #expect(Self.window(gap: 100) { _ in 300 } == 0)
    #expect(Self.window(gap: 100) { $0 % 64 == 0 ? 60_000_000 : 300 } == 0)
  }

  @Test func `nobody waits on a loop that has little to do, or whose load has ended`() {
    #expect(Self.window(gap: 2_000) { _ in 100_000 } == 0)
    #expect(Self.window(gap: 500, pause: 100_000) { _ in 100_000 } == 0)
  }
}
