import HostEnvironment
import KubeAPI

/// A reading of both of the machine's clocks at one moment: the wall clock, which people and programs can set, and the
/// monotonic clock.
public struct ClockReading: Sendable {
  var time: Timestamp
  var instant: MonotonicTime

  public static func now() -> ClockReading { ClockReading(time: .wallClock(), instant: .now) }

  public func adding(_ duration: Duration) -> ClockReading {
    ClockReading(time: time.adding(duration), instant: instant + duration)
  }

  /// The time from `earlier` to this reading, by whichever clock gives the shorter one. So a deadline isn't delayed if
  /// the wall clock is set back, and is due at once if the wall clock is set past it.
  public func since(_ earlier: ClockReading) -> Duration { min(time.since(earlier.time), instant - earlier.instant) }

  /// Whether the wall clock was set, in either direction, by more than servers tolerate in a token's times.
  public func wasSet(since earlier: ClockReading) -> Bool {
    let elapsed: Duration = instant - earlier.instant
    let step: Duration = time.since(earlier.time) - elapsed
    return step < .seconds(-30) || step > .seconds(30)
  }
}
