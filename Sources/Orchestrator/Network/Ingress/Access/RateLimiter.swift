import HostEnvironment
import IngressRules
import Primitives
import Synchronization

/// Counts each client's requests to the Ingresses that have ``RateLimits``, for all threads of a node's controller.
///
/// For each rate, it keeps the time until which a client has used up its allowance. A request moves that time on by the
/// rate's interval, and is refused if the time is further ahead than the rate's burst.
final class RateLimiter: Sendable {
  struct Client: Hashable, Sendable {
    /// `NAMESPACE/NAME`.
    let ingress: String
    let address: IPAddress?
  }

  /// A request counts as in progress until its permit is released.
  final class Permit: Sendable {
    private let release: @Sendable () -> Void

    fileprivate init(release: @escaping @Sendable () -> Void) { self.release = release }

    deinit { release() }
  }

  private struct Bucket: Hashable {
    let client: Client
    let rate: RateLimits.Rate
  }

  private struct State {
    /// When `recent` is full, it replaces `older`, so the clients that have been silent longest are forgotten.
    var recent: [Bucket: Duration] = [:]
    var older: [Bucket: Duration] = [:]
    /// No count is zero.
    var inProgress: [Client: Int] = [:]
  }

  private let capacity: Int
  private let start: MonotonicTime = .now
  private let state: Mutex<State> = Mutex(State())

  /// - Parameter capacity: how many clients' rates are remembered at least. The default takes up to about 15 MiB.
  init(capacity: Int = 40_000) { self.capacity = capacity }

  /// Nil if the request exceeds a limit. A refused request uses up nothing.
  func admit(_ client: Client, under limits: RateLimits) -> Permit? {
    admit(client, under: limits, at: MonotonicTime.now - start)
  }

  /// - Parameter now: the time since the limiter was made.
  func admit(_ client: Client, under limits: RateLimits, at now: Duration) -> Permit? {
    let isAdmitted: Bool = state.withLock { state in
      if state.recent.count >= capacity {
        state.older = state.recent
        state.recent = [:]
      }
      let buckets: [(bucket: Bucket, usedUntil: Duration)] = limits.rates.map { rate in
        let bucket: Bucket = Bucket(client: client, rate: rate)
        return (bucket, max(now, state.recent[bucket] ?? state.older[bucket] ?? now))
      }
      let fits: Bool =
        state.inProgress[client, default: 0] < (limits.concurrent ?? .max)
        && buckets.allSatisfy { $0.usedUntil - now <= $0.bucket.rate.burst }
      for (bucket, usedUntil) in buckets { state.recent[bucket] = fits ? usedUntil + bucket.rate.interval : usedUntil }
      if fits { state.inProgress[client, default: 0] += 1 }
      return fits
    }
    return isAdmitted ? Permit { self.end(client) } : nil
  }

  private func end(_ client: Client) {
    state.withLock { state in state.inProgress[client] = state.inProgress[client].flatMap { $0 > 1 ? $0 - 1 : nil } }
  }
}
