import Primitives

/// Bounds the writes that wait by the time that they will take.
///
/// A bound in bytes suits one speed. On a slow disk or link the same queue takes longer than its clients wait, so all work
/// is in vain, and one write of the log can outlast the leader's term. A batch that found so much ahead of it, and took so
/// long, shows the speed. While answers are late, the queue takes only what that speed clears in `target`.
///
/// A stall or an election sheds nothing: the last answer before it was quick, and so is the newest one after it.
struct LoadShedding {
  /// What a command counts beside its bytes.
  static let commandCost: Int = 256
  /// So much may always wait. Clients that wait for their answers bound the queue themselves.
  private static let floor: (cost: Int, commands: Int) = (1 << 20, 128)
  /// An answer is late after this part of the target.
  private static let lateDivisor: UInt64 = 6

  private let targetNanoseconds: UInt64
  /// The newest batch that was answered since the last tick.
  private var answered: (arrival: Instant, backlog: Int, at: Instant)?
  /// Batches that came before have waited for an election.
  private var leaderSince: Instant = .origin
  private var limit: Int = .max

  init(target: Duration) { targetNanoseconds = target.wholeNanoseconds }

  /// - Parameter backlog: the cost of the commands that wait.
  @inline(__always)
  func admits(backlog: Int, commands: Int) -> Bool { backlog <= limit || commands < Self.floor.commands }

  @inline(__always)
  mutating func answered(_ batch: borrowing ProposalBatch, at now: Instant) {
    answered = (batch.arrival, batch.backlog, now)
  }

  mutating func leaderChanged(at now: Instant) { (leaderSince, limit) = (now, .max) }

  mutating func tick(isIdle: Bool) {
    defer { if isIdle { limit = .max } }
    guard let (arrival, backlog, end) = answered.take(), arrival >= leaderSince else { return }
    let took: UInt64 = end.nanoseconds(since: arrival)
    guard took > targetNanoseconds / Self.lateDivisor else {
      limit = .max
      return
    }
    limit = max(Int(Double(backlog) * Double(targetNanoseconds) / Double(took)), Self.floor.cost)
  }
}
