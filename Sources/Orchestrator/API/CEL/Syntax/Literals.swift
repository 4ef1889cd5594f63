/// Reads the values that tokens stand for.
enum Literals {
  /// What is wrong with a literal.
  struct Problem: Error, Equatable {
    let message: String
    init(_ message: String) { self.message = message }
  }

  /// - Parameter isNegative: a minus is part of the number.
  static func value(of token: Token, isNegative: Bool = false) throws(Problem) -> Datum {
    let text = (isNegative ? "-" : "") + token.text
    switch token.kind {
    case .int:
      guard let number = integer(text, Int64.self) else { throw Problem("invalid int literal") }
      return .int(number)
    case .uint:
      guard let number = integer(String(text.dropLast()), UInt64.self) else {
        throw Problem("invalid uint literal")
      }
      return .uint(number)
    case .double:
      guard let number = Double(text), number.isFinite else {
        throw Problem("invalid double literal")
      }
      return .double(number)
    case .string:
      return .string(String(decoding: try unquote(token.text, isBytes: false), as: UTF8.self))
    case .bytes: return .bytes(try unquote(String(token.text.dropFirst()), isBytes: true))
    default: throw Problem("invalid literal")
    }
  }

  private static func integer<T: FixedWidthInteger>(_ text: String, _: T.Type) -> T? {
    let sign = text.prefix { $0 == "-" }
    let digits = text.dropFirst(sign.count)
    return digits.hasPrefix("0x") ? T(sign + digits.dropFirst(2), radix: 16) : T(text)
  }

  // MARK: Strings

  /// The text between quotes, with what its escapes stand for, in UTF-8.
  private static func unquote(_ literal: String, isBytes: Bool) throws(Problem) -> [UInt8] {
    var text = literal.unicodeScalars[...]
    var isRaw = false
    if text.first == "r" || text.first == "R" {
      isRaw = true
      text.removeFirst()
    }
    let quotes =
      text.starts(with: "\"\"\"".unicodeScalars) || text.starts(with: "'''".unicodeScalars) ? 3 : 1
    text = text.dropFirst(quotes).dropLast(quotes)
    var bytes: [UInt8] = []
    while let next = text.popFirst() {
      if next == "\r" {
        // All line ends are one character.
        if text.first == "\n" { text.removeFirst() }
        bytes.append(0x0a)
      } else if next == "\\", !isRaw {
        try unescape(&text, into: &bytes, isBytes: isBytes)
      } else {
        bytes.append(contentsOf: UTF8.encode(next) ?? UTF8.encodedReplacementCharacter)
      }
    }
    return bytes
  }

  private static let letters: [Unicode.Scalar: UInt8] = [
    "a": 7, "b": 8, "f": 12, "n": 10, "r": 13, "t": 9, "v": 11, "\\": 0x5c, "'": 0x27, "\"": 0x22,
    "`": 0x60,
    "?": 0x3f,
  ]

  private static func unescape(
    _ text: inout Substring.UnicodeScalarView, into bytes: inout [UInt8], isBytes: Bool
  ) throws(Problem) {
    let problem = Problem("unable to unescape string")
    guard let letter = text.popFirst() else { throw problem }
    if let byte = letters[letter] {
      bytes.append(byte)
      return
    }
    func number(_ digits: Int, radix: Int) throws(Problem) -> UInt32 {
      let part = text.prefix(digits)
      guard part.count == digits, let number = UInt32(String(part), radix: radix), part.first != "+"
      else {
        throw radix == 8 ? Problem("unable to unescape octal sequence in string") : problem
      }
      text = text.dropFirst(digits)
      return number
    }
    let code: UInt32
    switch letter {
    case "x", "X": code = try number(2, radix: 16)
    case "u" where !isBytes: code = try number(4, radix: 16)
    case "U" where !isBytes: code = try number(8, radix: 16)
    case "0", "1", "2", "3": code = (letter.value - 0x30) * 64 + (try number(2, radix: 8))
    default: throw problem
    }
    if isBytes {
      bytes.append(UInt8(truncatingIfNeeded: code))
    } else {
      guard let scalar = Unicode.Scalar(code) else { throw problem }
      bytes.append(contentsOf: UTF8.encode(scalar) ?? UTF8.encodedReplacementCharacter)
    }
  }
}
