import Testing

@testable import KubeClient

struct LeaseStretchTests {
  @Test func growsToABoundAndEndsAfterAMinuteOfQuickRenewals() {
    var stretch = LeaseStretch()
    let factors = (0..<4).map { _ in
      stretch.missedDeadline()
      return stretch.factor
    }
    #expect(factors == [2, 4, 8, 8])
    for number in 0..<59 { stretch.renewed(after: .milliseconds(number == 29 ? 900 : 5)) }
    #expect(stretch.factor == 8)
    stretch.renewed(after: .milliseconds(5))
    #expect(stretch.factor == 1)
  }
}
