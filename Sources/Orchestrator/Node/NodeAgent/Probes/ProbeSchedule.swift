/// When one probe of one container runs. All times count from the moment at which the probe became active.
///
/// Manifests are tuned to a kubelet, whose probes tick from the pod's start, and skip the ticks at which the container
/// doesn't run yet or is within its initial delay. With a stored image and the default settings, a liveness probe
/// therefore runs after 10, 20 and 30 s, and a server has 30 s to come up. The ticks also survive a restart of the agent,
/// so that a node's probes don't all run at once then.
///
/// Waiting for a tick would delay every rollout, so a container that isn't ready gets extra readiness probes: right
/// after its start, whenever its pod changes, and at least once a minute. The period counts from the last of them.
struct ProbeSchedule: Sendable {
  enum Limits {
    /// A kubelet's second readiness probe comes one to two seconds after the start. Two retries cover that span.
    static let earlyRetries: Int = 2
    static let earlyRetryInterval: Duration = .seconds(1)
    static let longestUnreadyInterval: Duration = .seconds(60)
  }

  /// The time of the next probe.
  private(set) var due: Duration = .zero
  private let period: Duration
  private let endOfDelay: Duration
  private var earlyRetriesLeft: Int = 0

  /// - Parameter awaitsReadiness: whether this is the readiness probe of a container that isn't ready.
  init(_ settings: ProbeSettings, podAge: Duration, containerAge: Duration, awaitsReadiness: Bool) {
    period = .seconds(settings.periodSeconds)
    // An age is negative if the clock has been set back.
    endOfDelay = max(.zero, .seconds(settings.initialDelaySeconds) - max(.zero, containerAge))
    if awaitsReadiness, endOfDelay == .zero {
      earlyRetriesLeft = Limits.earlyRetries
    } else {
      let origin: Duration = awaitsReadiness ? Limits.earlyRetryInterval : .zero - max(.zero, podAge)
      let step: Duration = interval(awaitsReadiness)
      due = origin + step * (Int64(((endOfDelay - origin) / step).rounded(.down)) + 1)
    }
  }

  /// Moves on after the probe that was due. One that outlasted its period is followed by one at once, not by many.
  mutating func probed(at now: Duration, isSuccess: Bool, awaitsReadiness: Bool) {
    // A kubelet's early probes add at most two successes towards `successThreshold`.
    let isRetried: Bool = awaitsReadiness && earlyRetriesLeft > (isSuccess ? 1 : 0)
    earlyRetriesLeft = isRetried ? earlyRetriesLeft - 1 : 0
    due = max(now, due + (isRetried ? Limits.earlyRetryInterval : interval(awaitsReadiness)))
  }

  /// Makes the next probe due now, unless the initial delay still lasts.
  mutating func expedite(at now: Duration) {
    if now >= endOfDelay { due = min(due, now) }
  }

  private func interval(_ awaitsReadiness: Bool) -> Duration {
    awaitsReadiness ? min(period, Limits.longestUnreadyInterval) : period
  }
}
