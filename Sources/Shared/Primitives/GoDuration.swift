/// Durations as Go writes them, in flags and queries: `300ms`, `1.5h`, `2h45m`.
/// Source: Go's package time, `ParseDuration`.
public enum GoDuration {
  /// Units, in nanoseconds.
  private static let units: [(name: String, nanoseconds: Int64)] = [
    ("ns", 1), ("us", 1_000), ("µs", 1_000), ("μs", 1_000), ("ms", 1_000_000),
    ("s", 1_000_000_000), ("m", 60_000_000_000), ("h", 3_600_000_000_000),
  ]

  /// Also reads leading days, as people type them: `15m`, `1d12h`.
  public static func parseWithDays(_ text: String) -> Duration? {
    guard let end = text.firstIndex(of: "d") else { return parse(text) }
    let rest: String = String(text[end...].dropFirst())
    guard text[..<end].allSatisfy({ $0.isNumber || $0 == "." }), let hours = parse(text[..<end] + "h"),
      hours <= .seconds(36_500 * 3_600), let more = rest.isEmpty ? .zero : parse(rest),
      more <= .seconds(36_500 * 86_400)
    else { return nil }
    return hours * 24 + more
  }

  /// Nil for what Go wouldn't take, negative ones, and those beyond 290 years.
  public static func parse(_ text: String) -> Duration? {
    if text == "0" { return .zero }
    var rest = text[...]
    if rest.hasPrefix("+") { rest = rest.dropFirst() }
    guard !rest.isEmpty else { return nil }
    var total: Int64 = 0
    while !rest.isEmpty {
      let number = rest.prefix { isDigit($0) || $0 == "." }
      rest = rest.dropFirst(number.count)
      let name = rest.prefix { !(isDigit($0) || $0 == ".") }
      rest = rest.dropFirst(name.count)
      guard let unit = units.first(where: { $0.name == name })?.nanoseconds,
        let part = nanoseconds(number, unit)
      else { return nil }
      let sum = total.addingReportingOverflow(part)
      if sum.overflow { return nil }
      total = sum.partialValue
    }
    return .nanoseconds(total)
  }

  private static func isDigit(_ character: Character) -> Bool { ("0"..."9").contains(character) }

  /// So much of a unit, `1.5` for instance; nil for no number. What is less than a nanosecond counts for nothing.
  private static func nanoseconds(_ number: Substring, _ unit: Int64) -> Int64? {
    let halves = number.split(separator: ".", omittingEmptySubsequences: false)
    guard halves.count <= 2, halves.contains(where: { !$0.isEmpty }),
      let whole = halves[0].isEmpty ? 0 : Int64(halves[0])
    else { return nil }
    let product = whole.multipliedReportingOverflow(by: unit)
    if product.overflow { return nil }
    var part: Int64 = 0
    if halves.count == 2, !halves[1].isEmpty {
      let digits = halves[1].prefix(18)
      guard let fraction = Int64(digits) else { return nil }
      var scale: Int64 = 1
      for _ in digits { scale *= 10 }
      // The fraction is less than the scale, so the quotient is less than the unit.
      part = scale.dividingFullWidth(fraction.multipliedFullWidth(by: unit)).quotient
    }
    let sum = product.partialValue.addingReportingOverflow(part)
    return sum.overflow ? nil : sum.partialValue
  }
}
