import KubeAPI

/// What the machine's two clocks say at one moment: the one that tells the time, which people and programs set, and
/// the one that only goes on.
public struct ClockReading: Sendable {
  var time: Timestamp
  var instant: ContinuousClock.Instant

  public static func now() -> ClockReading { ClockReading(time: .wallClock(), instant: .now) }

  public func adding(_ duration: Duration) -> ClockReading {
    ClockReading(time: time.adding(duration), instant: instant + duration)
  }

  /// The time from `earlier` to this moment, by the clock that says less: what is due then is not late because the time
  /// was set back, and is due at once where it was set past it.
  public func since(_ earlier: ClockReading) -> Duration { min(time.since(earlier.time), instant - earlier.instant) }
}

extension ContinuousClock.Instant {
  /// So many seconds from now, but at most a hundred years: to wait beyond the clock's range is a crash, and how long
  /// something may take is for manifests to say.
  public static func after(seconds: Int64) -> Self { .now + .seconds(min(seconds, 100 * 365 * 86_400)) }
}
