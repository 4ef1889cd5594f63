import Primitives
import Synchronization

/// The time zones that have names. This module reads no files: a host that has the data lends it, once for all.
public enum TimeZones {
  /// The seconds that a zone is ahead of UTC at a moment; nil for a name that it doesn't know.
  public typealias Offset = @Sendable (_ name: String, _ secondsSinceEpoch: Int64) -> Int?

  fileprivate static let offset = Mutex<Offset?>(nil)

  public static func use(_ data: @escaping Offset) { offset.withLock { $0 = data } }
}

extension FunctionTable {
  /// Parts of moments and durations.
  static let moments: [Function] =
    parts.flatMap { name, part in
      [
        Function(name, of: .timestamp, gives: .int) { arguments, _ in
          .int(part(arguments[0].fields(offset: 0)))
        },
        Function(name, of: .timestamp, .string, gives: .int) {
          (arguments, _) throws(EvaluationError) in
          .int(part(arguments[0].fields(offset: try zone(arguments.text(1), at: arguments[0]))))
        },
      ]
    }
    + [
      ("getHours", 3600 * Span.second), ("getMinutes", 60 * Span.second),
      ("getSeconds", Span.second),
      ("getMilliseconds", 1_000_000),
    ].map { name, unit in
      Function(name, of: .duration, gives: .int) { arguments, _ in
        guard case .duration(let nanoseconds) = arguments[0] else { return .null }
        return .int(nanoseconds / unit)
      }
    }

  fileprivate struct Fields {
    let date: CivilTime.CalendarDay
    let day: Int64
    let second: Int
    let nanoseconds: Int64
  }

  private static let parts: [(name: String, part: @Sendable (Fields) -> Int64)] = [
    ("getFullYear", { $0.date.year }),
    ("getMonth", { Int64($0.date.month - 1) }),
    (
      "getDayOfYear",
      { $0.day - CivilTime.days(until: .init(year: $0.date.year, month: 1, day: 1)) }
    ),
    ("getDayOfMonth", { Int64($0.date.day - 1) }),
    ("getDate", { Int64($0.date.day) }),
    // The first day of 1970 was a Thursday.
    ("getDayOfWeek", { (($0.day + 4) % 7 + 7) % 7 }),
    ("getHours", { Int64($0.second / 3600) }),
    ("getMinutes", { Int64($0.second / 60 % 60) }),
    ("getSeconds", { Int64($0.second % 60) }),
    ("getMilliseconds", { $0.nanoseconds / 1_000_000 }),
  ]

  /// The seconds that a zone is ahead: `UTC`, `Europe/Berlin` or `-08:00`.
  private static func zone(_ text: String, at time: Datum) throws(EvaluationError) -> Int64 {
    if text.isEmpty || text == "UTC" { return 0 }
    if !text.contains(":"), case .timestamp(let moment) = time, let lookUp = TimeZones.offset.withLock({ $0 }),
      let offset = lookUp(text, moment.secondsSinceEpoch)
    {
      return Int64(offset)
    }
    let parts = text.split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count == 2, let hours = Int64(parts[0]), let minutes = Int64(parts[1]),
      hours.magnitude < 24, (0..<60).contains(minutes)
    else { throw EvaluationError("unknown time zone \(text)") }
    return (hours * 60 + (text.hasPrefix("-") ? -minutes : minutes)) * 60
  }
}

extension Datum {
  fileprivate func fields(offset: Int64) -> FunctionTable.Fields {
    guard case .timestamp(let moment) = self else {
      return Datum.timestamp(.zero).fields(offset: 0)
    }
    let (day, second) = CivilTime.split(moment.secondsSinceEpoch + offset)
    return FunctionTable.Fields(
      date: CivilTime.date(daysSinceEpoch: day), day: day, second: second,
      nanoseconds: moment.nanoseconds)
  }
}
