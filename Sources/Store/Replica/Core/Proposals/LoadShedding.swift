import Primitives

/// Limits the queue of pending writes by the time that it will take to drain.
///
/// A limit in bytes suits only one throughput. On a slow disk or link, the same queue takes longer to drain than
/// clients wait, so all the work is wasted, and one log write can outlast the leader's term. So while answers are late,
/// the queue is limited to the amount that the member can answer within `target`, at its recent rate.
///
/// While no answers come, the limit grows at that rate. So a stall or an election doesn't shed any of a steady load.
struct LoadShedding {
  /// A queue of up to this size is always allowed. Clients that wait for their answers limit the queue themselves.
  private static let floor: (cost: Int, commands: Int) = (1 << 20, 128)
  /// An answer is late after this part of the target.
  private static let lateShare: Double = 0.25

  /// In nanoseconds, as all times here.
  private let target: Double
  /// The cost of the writes that were answered since `measuredAt`.
  private var answeredCost: Int = 0
  private var measuredAt: Instant
  /// Moving sums of answered cost and of busy time, over about the last `target` of busy time.
  private var recent: (cost: Double, time: Double) = (0, 1)
  private var limit: Int = .max

  init(target: Duration, now: Instant) { (self.target, measuredAt) = (Double(target.wholeNanoseconds), now) }

  /// The cost of writes: their bytes plus a fixed overhead per command.
  @inline(__always)
  private static func cost(bytes: Int, commands: Int) -> Int { bytes &+ commands &* 256 }

  /// Whether a new write is admitted behind this many queued bytes and commands.
  @inline(__always)
  func admits(behindBytes bytes: Int, commands: Int) -> Bool {
    commands < Self.floor.commands || Self.cost(bytes: bytes, commands: commands) <= limit
  }

  @inline(__always)
  mutating func answered(bytes: Int, commands: Int) { answeredCost &+= Self.cost(bytes: bytes, commands: commands) }

  /// - Parameter oldest: the arrival time of the oldest pending write; nil if there is none.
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
