/// Days as people count them, and moments as RFC 3339 writes them: `2024-02-29T23:59:59.5+01:00`.
///
/// Moments are seconds since 1970-01-01T00:00:00Z, negative before. Source: RFC 3339; the texts that are taken are those
/// that Go's package time takes.
public enum CivilTime {
  public struct CalendarDay: Sendable, Hashable {
    public var year: Int64
    /// From 1.
    public var month: Int
    public var day: Int

    public init(year: Int64, month: Int, day: Int) {
      self.year = year
      self.month = month
      self.day = day
    }
  }

  /// Why a text is no moment.
  public enum ParseError: Error, Hashable, Sendable {
    /// Where `element` was to come, as Go's layout has it (`2006`, `15`), there is `rest`.
    case mismatch(element: String, rest: String)
    case outOfRange(String)
    case extraText(String)
  }

  static let secondsPerDay: Int64 = 86_400

  // MARK: Days

  /// Proleptic Gregorian date of a day; the algorithm counts in eras of 400 years from March on.
  public static func date(daysSinceEpoch: Int64) -> CalendarDay {
    let shifted = daysSinceEpoch + 719_468
    let era = floorDivide(shifted, 146_097)
    let dayOfEra = shifted - era * 146_097
    let yearOfEra =
      (dayOfEra - dayOfEra / 1460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
    let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
    let monthFromMarch = (5 * dayOfYear + 2) / 153
    let day = Int(dayOfYear - (153 * monthFromMarch + 2) / 5 + 1)
    let month = Int(monthFromMarch < 10 ? monthFromMarch + 3 : monthFromMarch - 9)
    return CalendarDay(year: yearOfEra + era * 400 + (month <= 2 ? 1 : 0), month: month, day: day)
  }

  /// Days since 1970-01-01.
  public static func days(until date: CalendarDay) -> Int64 {
    let year = date.month <= 2 ? date.year - 1 : date.year
    let era = floorDivide(year, 400)
    let yearOfEra = year - era * 400
    let monthFromMarch = Int64(date.month > 2 ? date.month - 3 : date.month + 9)
    let dayOfYear = (153 * monthFromMarch + 2) / 5 + Int64(date.day) - 1
    let dayOfEra = yearOfEra * 365 + yearOfEra / 4 - yearOfEra / 100 + dayOfYear
    return era * 146_097 + dayOfEra - 719_468
  }

  /// The day that a moment falls on, and the seconds since its beginning.
  public static func split(_ secondsSinceEpoch: Int64) -> (day: Int64, second: Int) {
    let day = floorDivide(secondsSinceEpoch, secondsPerDay)
    return (day, Int(secondsSinceEpoch - day * secondsPerDay))
  }

  private static func floorDivide(_ a: Int64, _ b: Int64) -> Int64 {
    let (quotient, remainder) = a.quotientAndRemainder(dividingBy: b)
    return remainder < 0 ? quotient - 1 : quotient
  }

  // MARK: Text

  /// RFC 3339 in UTC.
  ///
  /// - Parameter fraction: what follows the seconds, with its dot; empty for nothing.
  public static func text(of secondsSinceEpoch: Int64, fraction: String = "") -> String {
    let (day, second) = split(secondsSinceEpoch)
    let date = date(daysSinceEpoch: day)
    var bytes: [UInt8] = []
    bytes.reserveCapacity(32)
    func add(_ number: Int, then mark: String) {
      bytes.append(UInt8(ascii: "0") + UInt8(number / 10))
      bytes.append(UInt8(ascii: "0") + UInt8(number % 10))
      bytes.append(contentsOf: mark.utf8)
    }
    let year = String(date.year).utf8
    bytes.append(contentsOf: repeatElement(UInt8(ascii: "0"), count: max(0, 4 - year.count)))
    bytes.append(contentsOf: year)
    bytes.append(UInt8(ascii: "-"))
    add(date.month, then: "-")
    add(date.day, then: "T")
    add(second / 3600, then: ":")
    add(second / 60 % 60, then: ":")
    add(second % 60, then: fraction)
    bytes.append(UInt8(ascii: "Z"))
    return String(decoding: bytes, as: UTF8.self)
  }

  /// Reads RFC 3339 text with an optional fraction (cut after nine places) and any zone.
  public static func parse(
    _ text: String
  ) throws(ParseError) -> (secondsSinceEpoch: Int64, nanoseconds: Int64) {
    var text = text
    let result = text.withUTF8 { bytes in
      var parser = Parser(rest: bytes[...])
      return Result { () throws(ParseError) in try parser.parse() }
    }
    return try result.get()
  }

  private struct Parser {
    var rest: Slice<UnsafeBufferPointer<UInt8>>

    mutating func parse() throws(ParseError) -> (secondsSinceEpoch: Int64, nanoseconds: Int64) {
      let year = try number(4, "2006")
      try literal("-")
      let month = try number(2, "01")
      if month < 1 || month > 12 { throw .outOfRange("month") }
      try literal("-")
      let day = try number(2, "02")
      try literal("T")
      let hour = try number(2, "15")
      if hour > 23 { throw .outOfRange("hour") }
      try literal(":")
      let minute = try number(2, "04")
      if minute > 59 { throw .outOfRange("minute") }
      try literal(":")
      let second = try number(2, "05")
      if second > 59 { throw .outOfRange("second") }
      let nanoseconds = fraction()
      let zone = try zoneSeconds()
      if !rest.isEmpty { throw .extraText(String(decoding: rest, as: UTF8.self)) }
      let isLeap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
      let lengths = [31, isLeap ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
      if day < 1 || day > lengths[month - 1] { throw .outOfRange("day") }
      let days = CivilTime.days(until: CalendarDay(year: Int64(year), month: month, day: day))
      return (
        days * secondsPerDay + Int64(hour * 3600 + minute * 60 + second - zone), nanoseconds
      )
    }

    private mutating func fraction() -> Int64 {
      guard rest.first == UInt8(ascii: "."), let next = rest.dropFirst().first, isDigit(next) else {
        return 0
      }
      rest.removeFirst()
      var nanoseconds: Int64 = 0
      var place: Int64 = 100_000_000
      while let byte = rest.first, isDigit(byte) {
        nanoseconds += Int64(byte & 0x0f) * place
        place /= 10
        rest.removeFirst()
      }
      return nanoseconds
    }

    private mutating func zoneSeconds() throws(ParseError) -> Int {
      if rest.first == UInt8(ascii: "Z") {
        rest.removeFirst()
        return 0
      }
      let start = rest
      guard let sign = rest.popFirst(), sign == UInt8(ascii: "+") || sign == UInt8(ascii: "-"),
        let hours = twoDigits(), rest.popFirst() == UInt8(ascii: ":"), let minutes = twoDigits()
      else {
        rest = start
        throw mismatch("Z07:00")
      }
      if hours > 24 || minutes > 59 { throw .outOfRange("time zone offset") }
      return (sign == UInt8(ascii: "-") ? -1 : 1) * (hours * 3600 + minutes * 60)
    }

    private func isDigit(_ byte: UInt8) -> Bool {
      byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9")
    }

    private mutating func twoDigits() -> Int? {
      guard let tens = rest.popFirst(), isDigit(tens), let ones = rest.popFirst(), isDigit(ones)
      else { return nil }
      return Int(tens & 0x0f) * 10 + Int(ones & 0x0f)
    }

    private mutating func number(_ width: Int, _ element: String) throws(ParseError) -> Int {
      let digits = rest.prefix(width)
      guard digits.count == width, digits.allSatisfy(isDigit) else { throw mismatch(element) }
      rest.removeFirst(width)
      return digits.reduce(0) { $0 * 10 + Int($1 & 0x0f) }
    }

    private mutating func literal(_ character: Unicode.Scalar) throws(ParseError) {
      guard let byte = rest.first, byte == UInt8(ascii: character) else {
        throw mismatch(String(character))
      }
      rest.removeFirst()
    }

    private func mismatch(_ element: String) -> ParseError {
      .mismatch(element: element, rest: String(decoding: rest, as: UTF8.self))
    }
  }
}
