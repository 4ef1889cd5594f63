import HostEnvironment
import KubeAPI
import Primitives

/// Bounds the retries of a write that loses against other writes. The bound is a time and no count: each loss means
/// that another write succeeded, and says nothing against this one.
struct RetryBudget {
  enum Limits {
    /// From the first loss. This also ends the server's own writes, which have no request timeout.
    static let time: Duration = .seconds(60)
    /// Further retries pause first.
    static let promptRetries: Int = 100
    static let pause: Duration = .milliseconds(10)
  }

  private var retries: Int = 0
  private var deadline: MonotonicTime?

  /// - Throws: 504 once the time is over or the request has ended. Nothing was written then.
  mutating func spend() async throws(StatusError) {
    let end: MonotonicTime = deadline ?? .now + Limits.time
    deadline = end
    retries += 1
    if retries > Limits.promptRetries { try? await Task.pause(for: Limits.pause) }
    if Task.isCancelled || MonotonicTime.now > end { throw Self.exhausted }
  }

  fileprivate static var exhausted: StatusError { .timeout("concurrent writes kept coming first") }
}

/// The attempts of one read-modify-write, and its place in the `WriteQueue`. The caller calls `begin` before each
/// attempt, and `end` once.
///
/// A write that calls webhooks joins a line only after it has lost. If it then stores nothing, it dissolves the line:
/// refusals and no-ops don't conflict, so they must not wait for each other's webhooks. A dry run takes no turn,
/// since the next writer must not begin with its result.
struct WriteAttempts {
  private let queue: WriteQueue
  private let key: ExactString
  private let callsWebhooks: Bool
  private let isDryRun: Bool
  private var budget: RetryBudget = RetryBudget()
  private var turn: WriteQueue.Turn?
  private var hasBegun: Bool = false
  private var result: WriteResult?
  /// Whether this attempt may begin with an object from memory. Otherwise that has proved stale.
  private(set) var mayGuess: Bool = true

  init(_ queue: WriteQueue, key: String, callsWebhooks: Bool = false, isDryRun: Bool) {
    self.queue = queue
    self.key = ExactString(key)
    self.callsWebhooks = callsWebhooks
    self.isDryRun = isDryRun
  }

  /// What the previous writer in the line has stored.
  var latest: StoredObject? { turn?.latest }

  /// - Throws: 504 once the time is over or the request has ended.
  mutating func begin() async throws(StatusError) {
    if hasBegun {
      try await budget.spend()
      mayGuess = false
      if isDryRun || turn.map({ [queue, key] in queue.holds($0, at: key) }) == true { return }
    } else {
      hasBegun = true
      if isDryRun || callsWebhooks || queue.length(at: key) == 0 { return }
    }
    turn = await queue.enter(at: key)
    if Task.isCancelled { throw RetryBudget.exhausted }
    if latest != nil { mayGuess = true }
  }

  /// Notes how the last attempt ended, and returns that.
  mutating func finish(_ result: WriteResult) -> WriteResult {
    self.result = result
    return result
  }

  func end() {
    guard let turn else { return }
    switch result {
    case .stored(let object)?: queue.leave(turn, at: key, stored: object)
    case .deleted?: queue.leave(turn, at: key)
    case .unchanged?, nil: if callsWebhooks { queue.dissolve(at: key) } else { queue.leave(turn, at: key) }
    }
  }
}
