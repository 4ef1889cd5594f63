import NIOCore
import Synchronization

/// Bounds the rate of one kind of log line. What was left out is counted, for the next line that may be written.
public final class LogRation: Sendable {
  /// Lines at once after a quiet time, and lines a second.
  private static let burst: Int = 20
  private static let perSecond: Double = 2.0

  private struct State {
    var tokens: Int = LogRation.burst
    var last: NIODeadline = .now()
    var leftOut: Int = 0
  }

  private let state: Mutex<State> = Mutex(State())

  public init() {}

  /// - Returns: how many lines were left out since the last one; nil if this one must be left out too.
  public func take() -> Int? {
    state.withLock { state in
      let now = NIODeadline.now()
      let regained = Double((now - state.last).nanoseconds) / 1e9 * Self.perSecond
      if regained >= 1 {
        state.tokens = min(Self.burst, state.tokens + Int(min(regained, 1_000)))
        state.last = now
      }
      guard state.tokens > 0 else {
        state.leftOut += 1
        return nil
      }
      state.tokens -= 1
      defer { state.leftOut = 0 }
      return state.leftOut
    }
  }
}
