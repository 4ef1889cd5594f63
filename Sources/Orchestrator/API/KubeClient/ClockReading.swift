import HostEnvironment
import KubeAPI

/// What the machine's two clocks say at one moment: the one that tells the time, which people and programs set, and
/// the one that only goes on.
public struct ClockReading: Sendable {
  var time: Timestamp
  var instant: MonotonicTime

  public static func now() -> ClockReading { ClockReading(time: .wallClock(), instant: .now) }

  public func adding(_ duration: Duration) -> ClockReading {
    ClockReading(time: time.adding(duration), instant: instant + duration)
  }

  /// The time from `earlier` to this moment, by the clock that says less: what is due then is not late because the time
  /// was set back, and is due at once where it was set past it.
  public func since(_ earlier: ClockReading) -> Duration { min(time.since(earlier.time), instant - earlier.instant) }

  /// Whether the wall clock was set, in either direction, by more than servers tolerate in a token's times.
  public func wasSet(since earlier: ClockReading) -> Bool {
    let elapsed: Duration = instant - earlier.instant
    let step: Duration = time.since(earlier.time) - elapsed
    return step < .seconds(-30) || step > .seconds(30)
  }
}
