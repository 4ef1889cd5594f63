import HostEnvironment
import Testing

@testable import RequestHandlers

struct RetryAdviceTests {
  private let start: MonotonicTime = .now

  @Test func `the advice doubles up to 32 s under a flood, and is short again after a rest`() {
    var advice: RetryAdvice = RetryAdvice()
    let given: [Int] = (0..<1_000).map { advice.refuse(at: start + .milliseconds(100 * $0)) }
    #expect([0, 10, 30, 70, 150, 310, 999].map { given[$0] } == [1, 2, 4, 8, 16, 32, 32])
    #expect(advice.refuse(at: start + .seconds(3_600)) == 1)
  }

  @Test func `two refusals a second leave it at one second`() {
    var advice: RetryAdvice = RetryAdvice()
    #expect(Set((0..<100).map { advice.refuse(at: start + .milliseconds(500 * $0)) }) == [1])
  }
}
