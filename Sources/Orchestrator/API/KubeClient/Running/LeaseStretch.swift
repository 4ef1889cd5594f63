/// By how much a leader lengthens its lease and renew deadline on an overloaded machine.
///
/// A new leader lists every object again. If load made it lose the lease, that listing makes it lose the next lease
/// too, and so on forever. So a replica that lost its lease, and that no other replica replaced, asks for a longer
/// lease until renewals are quick.
struct LeaseStretch: Sendable {
  private static let largestFactor: Int = 8
  /// Quick renewals in a row after which the factor is 1 again: a minute, by default.
  private static let recovery: Int = 30

  private(set) var factor: Int = 1
  private var quickRenewals: Int = 0

  mutating func missedDeadline() {
    factor = min(factor * 2, Self.largestFactor)
    quickRenewals = 0
  }

  mutating func renewed(after latency: Duration) {
    quickRenewals = latency < .milliseconds(250) ? quickRenewals + 1 : 0
    if quickRenewals >= Self.recovery { reset() }
  }

  mutating func reset() { self = LeaseStretch() }
}
