import HostEnvironment

/// The `Retry-After` of one priority level. It grows while refusals go on, so that retries don't keep the level
/// overloaded. Pure.
///
/// Refusals are counted in windows that last as long as the advice. A window with three or more a second doubles it. One
/// with less than one a second shortens it, by a second for each window's length that has passed.
struct RetryAdvice: Sendable {
  enum Limits {
    /// As in kube-apiserver.
    static let longestSeconds: Int = 32
  }

  private var seconds: Int = 1
  private var windowStart: MonotonicTime?
  private var refusals: Int = 0

  /// Counts a refusal, and returns the seconds for which its client should wait.
  mutating func refuse(at now: MonotonicTime) -> Int {
    let start: MonotonicTime = windowStart ?? now
    let elapsed: Int = Int((now - start).components.seconds)
    windowStart = start
    if elapsed >= seconds {
      if refusals >= 3 * elapsed {
        seconds = min(2 * seconds, Limits.longestSeconds)
      } else if refusals < elapsed {
        seconds = max(1, seconds - elapsed / seconds)
      }
      (windowStart, refusals) = (now, 0)
    }
    refusals += 1
    return seconds
  }
}
