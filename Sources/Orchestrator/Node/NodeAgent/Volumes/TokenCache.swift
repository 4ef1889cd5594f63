import KubeAPI
import KubeClient
import Synchronization

/// A pod's tokens, kept until they are to be renewed.
final class TokenCache: Sendable {
  private struct Key: Hashable {
    var audience: String?
    var seconds: Int64
  }
  private let tokens = Mutex<[Key: (token: String, renewal: ClockReading, expiry: ClockReading)]>([:])
  private let now: @Sendable () -> ClockReading

  init(now: @escaping @Sendable () -> ClockReading = ClockReading.now) { self.now = now }

  /// How long until one is to be renewed, negative where that is overdue; nil without tokens.
  var timeToRenewal: Duration? {
    let now = now()
    return tokens.withLock { $0.values.map { Self.time(to: $0.renewal, now) }.min() }
  }

  /// Has each token replaced at its next use.
  func makeDue() {
    let now: ClockReading = now()
    tokens.withLock { tokens in
      for key in Array(tokens.keys) { tokens[key]?.renewal = now }
    }
  }

  /// The API server's clock may have been set as well, and the token then dates from the future.
  private static func time(to renewal: ClockReading, _ now: ClockReading) -> Duration {
    now.wasSet(since: renewal) ? .zero : renewal.since(now)
  }

  /// If the renewal fails, the old token serves while it is valid, so that the rest of its volume is still updated.
  ///
  /// - Parameter make: gets a new one, and says after how long it is to be renewed; nil where there is none.
  func token(
    _ audience: String?, _ seconds: Int64,
    _ make: () async throws -> (token: String, renewAfter: Duration)?
  ) async throws -> String? {
    let key = Key(audience: audience, seconds: seconds)
    let known = tokens.withLock { $0[key] }
    if let known, Self.time(to: known.renewal, now()) > .zero { return known.token }
    do {
      guard let new = try await make() else { return nil }
      let renewal: ClockReading = now().adding(new.renewAfter)
      // A token is renewed with at least a fifth of its life left.
      tokens.withLock { $0[key] = (new.token, renewal, renewal.adding(new.renewAfter / 4)) }
      return new.token
    } catch {
      guard let known, !Task.isCancelled, Self.time(to: known.expiry, now()) > .zero else { throw error }
      return known.token
    }
  }
}
