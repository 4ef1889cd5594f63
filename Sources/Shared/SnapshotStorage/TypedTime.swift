import Foundation
import Primitives

/// Times as people type them. Times are microseconds since 1970.
public enum TypedTime {
  /// Returns the seconds by which a zone is ahead of UTC, at a second since 1970.
  public typealias Zone = @Sendable (Int64) -> Int64

  public static let localZone: Zone = { second in
    var (time, parts): (time_t, tm) = (time_t(second), tm())
    tzset()
    return localtime_r(&time, &parts) == nil ? 0 : Int64(parts.tm_gmtoff)
  }

  /// Reads how long ago (`15m`, `1d ago`), a time of today (`15:18`), or a date and a time with or without a zone.
  public static func time(_ typed: String, flag: String, now: Int64, zone: Zone = localZone) throws -> Int64 {
    var text: String = typed.trimmingCharacters(in: .whitespaces)
    if let ago = GoDuration.parseWithDays(text.hasSuffix(" ago") ? String(text.dropLast(4)) : text) {
      return max(now - Int64(ago.wholeNanoseconds / 1_000), 0)
    }
    if text.prefix(3).contains(":") {
      text = CivilTime.text(of: now / 1_000_000 + zone(now / 1_000_000)).prefix(11) + text
    }
    let problem: UsageFailure = UsageFailure(
      "\(flag) '\(typed)' is not a time such as '2027-01-31 15:05:00', 2027-01-31T14:05:00Z, 15m or 1d")
    guard
      let (_, day, hour, minute, second, named) = text.uppercased().wholeMatch(
        of: /(\d{4}-\d\d-\d\d)(?:[T ](\d\d?):(\d\d)(:\d\d(?:\.\d+)?)?)? ?(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?/)?.output,
      let clock = try? CivilTime.parse(
        "\(day)T\(("00" + (hour ?? "")).suffix(2)):\(minute ?? "00")\(second ?? ":00")\(offset(named))"),
      clock.secondsSinceEpoch >= 0
    else { throw problem }
    var seconds: Int64 = clock.secondsSinceEpoch
    if named == nil {
      // The offsets of the day before and the day after differ if the clocks were changed in between.
      let moments: Set<Int64> = Set([seconds - 86_400, seconds + 86_400].map { seconds - zone($0) })
        .filter { $0 + zone($0) == clock.secondsSinceEpoch }
      guard moments.count == 1, let only = moments.first else {
        throw UsageFailure(
          "\(flag): this machine's clocks \(moments.isEmpty ? "skipped" : "twice showed") '\(typed)'; add the zone, "
            + "as in +01:00")
      }
      seconds = only
    }
    return seconds * 1_000_000 + clock.nanoseconds / 1_000
  }

  /// A zone as RFC 3339 has it.
  private static func offset(_ named: Substring?) -> String {
    guard let named, !named.contains(where: \.isLetter) else { return "Z" }
    return named.prefix(3) + ":" + (named.count > 3 ? named.suffix(2) : "00")
  }

  /// The local time and its zone, in a form that `time` reads back.
  public static func text(_ time: Int64, zone: Zone = localZone) -> String {
    let (seconds, rest): (Int64, Int64) = time.quotientAndRemainder(dividingBy: 1_000_000)
    let offset: Int64 = zone(seconds)
    let fraction: String = rest > 0 ? "." + String(rest + 1_000_000).dropFirst() : ""
    let clock: String = String(CivilTime.text(of: seconds + offset, fraction: fraction).dropLast())
    let name: String =
      offset == 0 ? "UTC" : (offset < 0 ? "-" : "+") + CivilTime.text(of: abs(offset)).dropFirst(11).prefix(5)
    return clock.replacing("T", with: " ") + " " + name
  }
}
