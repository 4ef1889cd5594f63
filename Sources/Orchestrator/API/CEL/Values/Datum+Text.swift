extension Datum {
  /// The value as errors show it, and as `string()` gives it.
  public var plainText: String {
    switch self {
    case .null: "null"
    case .bool(let flag): flag ? "true" : "false"
    case .int(let number): String(number)
    case .uint(let number): String(number)
    case .double(let number): DecimalText.shortest(number)
    case .string(let text): text
    case .bytes(let bytes): String(decoding: bytes, as: UTF8.self)
    case .duration(let nanoseconds): Span.text(nanoseconds)
    case .timestamp(let moment): moment.text
    case .type(let name): name
    case .list, .map, .optional, .host: typeName
    }
  }

  /// A text that reads back as the string: what would show as something else is escaped.
  static func quoted(_ text: String) -> String {
    var result = "\""
    for scalar in text.unicodeScalars {
      if let letter = escapes[scalar] {
        result += "\\" + letter
      } else {
        result.unicodeScalars.append(scalar)
      }
    }
    return result + "\""
  }

  private static let escapes: [Unicode.Scalar: String] = [
    "\u{7}": "a", "\u{8}": "b", "\u{c}": "f", "\n": "n", "\r": "r", "\t": "t", "\u{b}": "v",
    "\\": "\\",
    "\"": "\"",
  ]
}
