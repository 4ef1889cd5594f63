import Primitives

/// A moment in UTC between the years 1 and 9999.
public struct Moment: Sendable, Hashable, Comparable {
  /// Since 1970-01-01T00:00:00Z, negative before.
  public let secondsSinceEpoch: Int64
  /// 0 to 999,999,999, counted forwards from the second.
  public let nanoseconds: Int64

  static let zero = Moment(secondsSinceEpoch: range.lowerBound, nanoseconds: 0)
  private static let range: ClosedRange<Int64> = -62_135_596_800...253_402_300_799

  private init(secondsSinceEpoch: Int64, nanoseconds: Int64) {
    self.secondsSinceEpoch = secondsSinceEpoch
    self.nanoseconds = nanoseconds
  }

  /// - Parameter nanoseconds: less than a second, in either direction.
  /// - Throws: outside of the years that there are.
  public init(checked seconds: Int64, nanoseconds: Int64 = 0) throws(EvaluationError) {
    let isBefore = nanoseconds < 0
    let second = isBefore ? seconds - 1 : seconds
    guard Self.range.contains(second) else { throw EvaluationError("timestamp overflow") }
    self.init(
      secondsSinceEpoch: second, nanoseconds: isBefore ? nanoseconds + Span.second : nanoseconds)
  }

  /// - Returns: nil for what RFC 3339 doesn't know.
  public init?(_ text: String) {
    guard let moment = try? CivilTime.parse(text),
      let own = try? Moment(checked: moment.secondsSinceEpoch, nanoseconds: moment.nanoseconds)
    else { return nil }
    self = own
  }

  public static func < (a: Moment, b: Moment) -> Bool {
    (a.secondsSinceEpoch, a.nanoseconds) < (b.secondsSinceEpoch, b.nanoseconds)
  }

  func adding(nanoseconds span: Int64) throws(EvaluationError) -> Moment {
    let (seconds, rest) = span.quotientAndRemainder(dividingBy: Span.second)
    let sum = nanoseconds + rest
    let carry = sum >= Span.second ? 1 : 0 as Int64
    return try Moment(
      checked: secondsSinceEpoch + seconds + carry, nanoseconds: sum - carry * Span.second)
  }

  /// The nanoseconds from another moment to this one.
  func since(_ other: Moment) throws(EvaluationError) -> Int64 {
    let seconds = secondsSinceEpoch - other.secondsSinceEpoch
    let product = seconds.multipliedReportingOverflow(by: Span.second)
    let sum = product.partialValue.addingReportingOverflow(nanoseconds - other.nanoseconds)
    if product.overflow || sum.overflow { throw .integerOverflow }
    return sum.partialValue
  }

  /// RFC 3339 with as many places as there are.
  var text: String {
    var fraction = ""
    if nanoseconds != 0 {
      let digits = String(nanoseconds)
      fraction = "." + String(repeating: "0", count: 9 - digits.count) + digits
      while fraction.last == "0" { fraction.removeLast() }
    }
    return CivilTime.text(of: secondsSinceEpoch, fraction: fraction)
  }
}

/// Durations, which are nanoseconds.
enum Span {
  static let second: Int64 = 1_000_000_000

  /// - Returns: nil for what Go wouldn't take: `1h30m`, `-1.5s`.
  static func parse(_ text: String) -> Int64? {
    let isNegative = text.hasPrefix("-")
    guard let duration = GoDuration.parse(isNegative ? String(text.dropFirst()) : text) else {
      return nil
    }
    let (seconds, attoseconds) = duration.components
    let nanoseconds = seconds * second + attoseconds / 1_000_000_000
    return isNegative ? -nanoseconds : nanoseconds
  }

  /// In seconds, as protobuf writes durations in JSON: `5400s`, `0.5s`.
  static func text(_ nanoseconds: Int64) -> String {
    let (seconds, rest) = nanoseconds.magnitude.quotientAndRemainder(dividingBy: second.magnitude)
    var text = (nanoseconds < 0 ? "-" : "") + String(seconds)
    if rest != 0 {
      let digits = String(rest)
      text += "." + String(repeating: "0", count: 9 - digits.count) + digits
      while text.last == "0" { text.removeLast() }
    }
    return text + "s"
  }
}
