import HostEnvironment
import Testing

@testable import Controllers

@Suite struct ObservedClockTests {
  @Test("Neither a pause of the process nor time without a watch counts")
  func gaps() {
    let (clock, start) = (ObservedClock(), MonotonicTime.now)
    for second in 0...10 { clock.tick(at: start + .seconds(second), isObserving: second < 10) }
    #expect(clock.elapsed(at: start + .seconds(500)) == .seconds(10))
    clock.tick(at: start + .seconds(500), isObserving: true)
    #expect(clock.elapsed(at: start + .seconds(501)) == .seconds(11))
    #expect(clock.elapsed(at: start + .seconds(9_000)) == .seconds(10) + ObservedClock.longestStep)
  }
}
