import Glibc

/// A reading of the monotonic clock, which keeps counting while the machine is suspended.
public struct MonotonicTime: Sendable, Hashable, Comparable {
  private static let origin: ContinuousClock.Instant = .now
  private var sinceOrigin: Duration

  public static var now: MonotonicTime {
    MonotonicTime(sinceOrigin: simulatedHost?.uptime ?? origin.duration(to: .now))
  }

  /// So many seconds from now, but at most a hundred years: manifests choose the number, and a longer sleep crashes.
  public static func after(seconds: Int64) -> MonotonicTime { now + .seconds(min(seconds, 100 * 365 * 86_400)) }

  public static func < (a: Self, b: Self) -> Bool { a.sinceOrigin < b.sinceOrigin }
  public static func - (a: Self, b: Self) -> Duration { a.sinceOrigin - b.sinceOrigin }
  public static func + (time: Self, duration: Duration) -> Self { Self(sinceOrigin: time.sinceOrigin + duration) }
  public static func - (time: Self, duration: Duration) -> Self { Self(sinceOrigin: time.sinceOrigin - duration) }
  public static func += (time: inout Self, duration: Duration) { time.sinceOrigin += duration }
}

/// The clock that people and NTP set.
public enum WallClock {
  /// Since 1970.
  public static var now: (seconds: Int64, nanoseconds: Int64) {
    if let time = simulatedHost?.wallTime.components { return (time.seconds, time.attoseconds / 1_000_000_000) }
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return (Int64(time.tv_sec), Int64(time.tv_nsec))
  }
}

extension Task<Never, Never> {
  /// `Task.sleep` on the simulated host's clock in a simulation, and on the real clock otherwise.
  public static func pause(for duration: Duration) async throws {
    if let simulatedHost { try await simulatedHost.sleep(for: duration) } else { try await sleep(for: duration) }
  }

  public static func pause(until time: MonotonicTime) async throws { try await pause(for: max(time - .now, .zero)) }
}
