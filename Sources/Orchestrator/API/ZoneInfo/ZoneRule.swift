import Primitives

/// A zone's yearly rule in the notation of POSIX's `TZ`, as `CET-1CEST,M3.5.0,M10.5.0/3`.
///
/// Source: RFC 8536, section 3.3; tzset(3).
struct ZoneRule: Sendable {
  /// When the clocks change.
  private struct Change {
    enum Day {
      /// `Mm.w.d`: week 5 is the last, weekday 0 is Sunday.
      case weekday(month: Int, week: Int64, weekday: Int64)
      /// `Jn`: from 1, and the 29th of February isn't counted.
      case julian(Int64)
      /// `n`: from 0.
      case ordinal(Int64)
    }

    let day: Day
    /// After local midnight; may be negative, or days long.
    let seconds: Int64

    init?(_ text: Substring) {
      let date = text.prefix { $0 != "/" }
      let numbers = date.drop(while: \.isLetter).split(separator: ".").compactMap { UInt16($0).map(Int64.init) }
      guard let seconds = date == text ? 7_200 : ZoneRule.seconds(text.dropFirst(date.count + 1)) else { return nil }
      self.seconds = seconds
      switch (date.first, numbers.count) {
      case ("M", 3) where (1...12).contains(numbers[0]) && (1...5).contains(numbers[1]) && numbers[2] < 7:
        day = .weekday(month: Int(numbers[0]), week: numbers[1], weekday: numbers[2])
      case ("J", 1): day = .julian(numbers[0])
      case (let first?, 1) where first.isNumber: day = .ordinal(numbers[0])
      default: return nil
      }
    }

    /// In local seconds since the epoch.
    func time(in year: Int64) -> Int64 {
      func first(of month: Int) -> Int64 {
        CivilTime.days(until: .init(year: month > 12 ? year + 1 : year, month: (month - 1) % 12 + 1, day: 1))
      }
      var days: Int64
      switch day {
      case .ordinal(let number): days = first(of: 1) + number
      case .julian(let number): days = number < 60 ? first(of: 1) + number - 1 : first(of: 3) + number - 60
      case .weekday(let month, let week, let weekday):
        days = first(of: month)
        // The first of January 1970 was a Thursday.
        days += ((weekday - days - 4) % 7 + 7) % 7
        days += 7 * (week - 1)
        if days >= first(of: month + 1) { days -= 7 }
      }
      return days * 86_400 + seconds
    }
  }

  /// Seconds east of Greenwich; the text counts west.
  private let standard: Int64
  private var daylight: (offset: Int64, start: Change, end: Change)?

  init?(_ text: String) {
    let parts = text.split(separator: ",")
    var rest = parts.first ?? ""
    /// Skips a name, `CET` or `<+03>`, and reads the offset after it.
    func offset() -> Int64? {
      rest = rest.first == "<" ? rest.drop { $0 != ">" }.dropFirst() : rest.drop(while: \.isLetter)
      let digits = rest.prefix { $0 != "<" && !$0.isLetter }
      rest = rest.dropFirst(digits.count)
      return Self.seconds(digits).map { -$0 }
    }
    guard let standard = offset() else { return nil }
    self.standard = standard
    if rest.isEmpty { return }
    guard parts.count == 3, let start = Change(parts[1]), let end = Change(parts[2]) else { return nil }
    daylight = (offset() ?? standard + 3_600, start, end)
  }

  /// `[+-]h[:mm[:ss]]`
  private static func seconds(_ text: Substring) -> Int64? {
    let fields = text.drop { $0 == "-" }.split(separator: ":")
    let numbers = fields.compactMap { UInt8($0).map(Int64.init) }
    guard (1...3).contains(fields.count), numbers.count == fields.count else { return nil }
    let total: Int64 = zip(numbers, [3_600, 60, 1]).reduce(0) { $0 + $1.0 * $1.1 }
    return text.first == "-" ? -total : total
  }

  func offset(at time: Int64) -> Int64 {
    guard let daylight else { return standard }
    // The calendar repeats after 400 years; this keeps any time from overflowing.
    let time = time % (146_097 * 86_400)
    let year = CivilTime.date(daysSinceEpoch: CivilTime.split(time + standard).day).year
    let (start, end) = (daylight.start.time(in: year) - standard, daylight.end.time(in: year) - daylight.offset)
    let isDaylight = start <= end ? (start..<end).contains(time) : !(end..<start).contains(time)
    return isDaylight ? daylight.offset : standard
  }
}
