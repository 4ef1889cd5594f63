import HTTPServer
import Synchronization

/// Limits the number of requests in flight, where priority and fairness (`FlowController`) is off.
///
/// Read-only and mutating requests have a limit each. Long-running requests (watches, logs, exec) don't count.
/// Administrators always get in, so that they can repair an overloaded server.
/// Source: Kubernetes, kube-apiserver's `--max-requests-inflight` and `--max-mutating-requests-inflight`.
package final class MaxInFlightLimiter: Sendable {
  package struct Limits: Sendable, Equatable {
    /// Zero for any number.
    package var reads = 400
    package var writes = 200

    package init(reads: Int = 400, writes: Int = 200) {
      self.reads = reads
      self.writes = writes
    }
  }

  private let limits: Limits
  private let inFlight = Mutex((reads: 0, writes: 0))

  package init(_ limits: Limits) { self.limits = limits }

  /// Counts a request until `release`.
  ///
  /// - Returns: false where the limit is reached.
  func acquire(isMutating: Bool) -> Bool {
    inFlight.withLock { inFlight in
      let limit = isMutating ? limits.writes : limits.reads
      guard limit == 0 || (isMutating ? inFlight.writes : inFlight.reads) < limit else { return false }
      if isMutating { inFlight.writes += 1 } else { inFlight.reads += 1 }
      return true
    }
  }

  func release(isMutating: Bool) {
    inFlight.withLock { inFlight in
      if isMutating { inFlight.writes -= 1 } else { inFlight.reads -= 1 }
    }
  }

  /// The answer to a request over the limit. Kubernetes' client libraries retry by themselves.
  static let refusal = HTTPResponse(
    status: 429,
    fields: [
      "Retry-After": "1", "Content-Type": "text/plain; charset=utf-8",
      "X-Content-Type-Options": "nosniff",
    ], body: .bytes(Array("Too many requests, please try again later.\n".utf8)))
}
