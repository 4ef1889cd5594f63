/// Fills the places in a text (`%s`, `%d`, `%.2f`) with values. Source: cel-go, extension "Strings", "Format".
struct TextFormat {
  private let arguments: any DatumList
  private var used = 0
  private var result = ""

  init(_ arguments: any DatumList) { self.arguments = arguments }

  /// - Throws: where there are too few values, or one isn't what its place wants.
  mutating func fill(_ format: String, _ meter: inout Meter) throws(EvaluationError) -> String {
    var rest = format.unicodeScalars[...]
    while let next = rest.popFirst() {
      guard next == "%" else {
        result.unicodeScalars.append(next)
        continue
      }
      if rest.first == "%" {
        rest.removeFirst()
        result += "%"
        continue
      }
      let places = try Self.precision(&rest)
      guard let clause = rest.popFirst() else { throw EvaluationError("unexpected end of string") }
      guard used < arguments.count else { throw EvaluationError("index \(used) out of range") }
      let value = arguments.element(at: used)
      used += 1
      let text = try Self.text(of: value, clause, places)
      try meter.pay(reading: text.utf8.count)
      result += text
    }
    return result
  }

  private static func precision(
    _ rest: inout Substring.UnicodeScalarView
  ) throws(EvaluationError) -> Int? {
    guard rest.first == "." else { return nil }
    let digits = rest.dropFirst().prefix { ("0"..."9").contains($0) }
    rest = rest.dropFirst(digits.count + 1)
    guard let places = Int(String(digits)), places <= 1_000 else {
      throw EvaluationError("error while converting precision to integer")
    }
    return places
  }

  private static func text(
    of value: Datum, _ clause: Unicode.Scalar, _ places: Int?
  ) throws(EvaluationError) -> String {
    func wrong(_ clause: String) -> EvaluationError {
      EvaluationError("error during formatting: \(clause), was given \(value.typeName)")
    }
    switch clause {
    case "s": return try plain(value)
    case "d":
      if let text = whole(value, radix: 10) { return text }
      throw wrong("decimal clause can only be used on integers")
    case "f", "e":
      let isFixed = clause == "f"
      if ["NaN", "Infinity", "-Infinity"].contains(value.string) {
        return value.string == "NaN" ? "NaN" : value.string == "Infinity" ? "∞" : "-∞"
      }
      guard case .double(let number) = value else {
        throw wrong("\(isFixed ? "fixed-point" : "scientific") clause can only be used on doubles")
      }
      return isFixed
        ? DecimalText.grouped(DecimalText.fixed(number, places: places ?? 6))
        : DecimalText.scientific(number)
    case "b":
      if let flag = value.bool { return flag ? "1" : "0" }
      if let text = whole(value, radix: 2) { return text }
      throw wrong("only integers and bools can be formatted as binary")
    case "o":
      if let text = whole(value, radix: 8) { return text }
      throw wrong("octal clause can only be used on integers")
    case "x", "X":
      guard let text = hexadecimal(value) else {
        throw wrong("only integers, byte buffers, and strings can be formatted as hex")
      }
      return clause == "X" ? text.uppercased() : text
    default:
      throw EvaluationError(
        "could not parse formatting clause: unrecognized formatting clause \"\(clause)\"")
    }
  }

  private static func whole(_ value: Datum, radix: Int) -> String? {
    switch value {
    case .int(let number): String(number, radix: radix)
    case .uint(let number): String(number, radix: radix)
    default: nil
    }
  }

  private static func hexadecimal(_ value: Datum) -> String? {
    let bytes: [UInt8]
    switch value {
    case .string(let text): bytes = Array(text.utf8)
    case .bytes(let own): bytes = own
    default: return whole(value, radix: 16)
    }
    return bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }

  private static func plain(_ value: Datum) throws(EvaluationError) -> String {
    switch value {
    case .list, .map:
      // The caller pays for the finished text. This meter stops a text that nobody could pay for while it grows.
      var bytes = Meter(limit: 10 * Meter.callLimit)
      return try literal(value, &bytes)
    case .optional, .host:
      throw EvaluationError(
        "error during formatting: string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, "
          + "types, durations, and timestamps, was given \(value.typeName)")
    default: return value.plainText
    }
  }

  /// As it would be written in an expression.
  private static func literal(_ value: Datum, _ bytes: inout Meter) throws(EvaluationError) -> String {
    let scalar: String
    switch value {
    case .string(let text): scalar = Datum.quoted(text)
    case .bytes: scalar = "b" + Datum.quoted(value.plainText)
    case .timestamp: scalar = "timestamp(\(Datum.quoted(value.plainText)))"
    case .duration: scalar = "duration(\(Datum.quoted(value.plainText)))"
    case .double(let number): scalar = DecimalText.fixed(number, places: 6)
    case .list(let list):
      try bytes.pay(2 * max(1, list.count))
      var texts: [String] = []
      for index in 0..<list.count { texts.append(try literal(list.element(at: index), &bytes)) }
      return "[\(texts.joined(separator: ", "))]"
    case .map(let map):
      try bytes.pay(2 * max(1, map.count))
      var texts: [(key: String, value: String)] = []
      for key in map.keys {
        texts.append((try literal(key, &bytes), try literal(try map.find(key) ?? .null, &bytes)))
      }
      return "{"
        + texts.sorted { $0.key < $1.key }.map { "\($0.key):\($0.value)" }.joined(separator: ", ")
        + "}"
    default: scalar = try plain(value)
    }
    try bytes.pay(scalar.utf8.count)
    return scalar
  }
}
