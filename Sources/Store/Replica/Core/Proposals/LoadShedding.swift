import Primitives

/// Bounds the writes that wait by the time that they will take.
///
/// A bound in bytes suits one speed. On a slow disk or link the same queue takes longer than its clients wait, so all work
/// is in vain, and one write of the log can outlast the leader's term. So while answers are late, the queue holds what
/// the member has lately answered within `target`.
///
/// While no answer comes, the bound grows at that rate. So a stall or an election sheds nothing of a steady load.
struct LoadShedding {
  /// So much may always wait. Clients that wait for their answers bound the queue themselves.
  private static let floor: (cost: Int, commands: Int) = (1 << 20, 128)
  /// An answer is late after this part of the target.
  private static let lateShare: Double = 0.25

  /// In nanoseconds, as all times here.
  private let target: Double
  /// What was answered since `measuredAt`.
  private var answeredCost: Int = 0
  private var measuredAt: Instant
  /// Moving sums over about `target` of the time in which there was work.
  private var recent: (cost: Double, time: Double) = (0, 1)
  private var limit: Int = .max

  init(target: Duration, now: Instant) { (self.target, measuredAt) = (Double(target.wholeNanoseconds), now) }

  /// A command takes work beside its bytes.
  @inline(__always)
  private static func cost(bytes: Int, commands: Int) -> Int { bytes &+ commands &* 256 }

  /// Whether a write may join those that wait.
  @inline(__always)
  func admits(behindBytes bytes: Int, commands: Int) -> Bool {
    commands < Self.floor.commands || Self.cost(bytes: bytes, commands: commands) <= limit
  }

  @inline(__always)
  mutating func answered(bytes: Int, commands: Int) { answeredCost &+= Self.cost(bytes: bytes, commands: commands) }

  /// - Parameter oldest: when the write came that has waited longest; nil if none waits.
  mutating func tick(oldest: Instant?, now: Instant) {
    var silence: Double = Double(now.nanoseconds(since: measuredAt))
    if answeredCost > 0 {
      let weight: Double = target / (target + silence)
      recent = (recent.cost * weight + Double(answeredCost), recent.time * weight + silence)
    }
    if answeredCost > 0 || oldest == nil { (answeredCost, measuredAt, silence) = (0, now, 0) }
    guard let oldest, Double(now.nanoseconds(since: oldest)) > target * Self.lateShare else {
      limit = .max
      return
    }
    limit = max(Int(min(recent.cost / recent.time * (target + silence), Double(Int32.max))), Self.floor.cost)
  }
}
