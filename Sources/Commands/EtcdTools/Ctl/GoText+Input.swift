import Diagnostics

extension GoText {
  /// Parses and removes a double-quoted Go string literal from the start of `text`; nil if it doesn't start with one.
  static func takeQuoted(_ text: inout Substring) -> [UInt8]? {
    guard text.first == "\"" else { return nil }
    var rest = text.dropFirst()
    var bytes: [UInt8] = []
    while let character = rest.first {
      rest = rest.dropFirst()
      if character == "\"" {
        text = rest
        return bytes
      }
      guard character == "\\" else {
        bytes += String(character).argumentBytes
        continue
      }
      guard let escape = rest.first else { return nil }
      rest = rest.dropFirst()
      switch escape {
      case "a": bytes.append(7)
      case "b": bytes.append(8)
      case "f": bytes.append(12)
      case "n": bytes.append(10)
      case "r": bytes.append(13)
      case "t": bytes.append(9)
      case "v": bytes.append(11)
      case "\\", "\"": bytes += Array(String(escape).utf8)
      case "x":
        guard let byte = takeDigits(&rest, 2, radix: 16), let byte = UInt8(exactly: byte) else {
          return nil
        }
        bytes.append(byte)
      case "u", "U":
        guard let value = takeDigits(&rest, escape == "u" ? 4 : 8, radix: 16),
          let scalar = Unicode.Scalar(value)
        else { return nil }
        bytes += Array(String(Character(scalar)).utf8)
      case "0"..."7":
        guard let low = takeDigits(&rest, 2, radix: 8), let high = UInt32(String(escape)),
          let byte = UInt8(exactly: high * 64 + low)
        else { return nil }
        bytes.append(byte)
      default: return nil
      }
    }
    return nil
  }

  private static func takeDigits(_ text: inout Substring, _ count: Int, radix: Int) -> UInt32? {
    let digits = text.prefix(count)
    guard digits.count == count, digits.allSatisfy(\.isHexDigit) else { return nil }
    text = text.dropFirst(count)
    return UInt32(digits, radix: radix)
  }

  /// Splits a line into words roughly as a shell would: at white space, except inside quotes.
  static func words(_ line: String) throws -> [String] {
    var words: [String] = []
    var rest = line[...]
    while let first = rest.first {
      if first.isWhitespace {
        rest = rest.dropFirst()
      } else if first == "'" {
        let word = rest.dropFirst().prefix { $0 != "'" }
        words.append(String(word))
        rest = rest.dropFirst(word.count + 2)
      } else if first == "\"" {
        guard let word = takeQuoted(&rest) else {
          throw CtlFailure(.invalidInput, "invalid syntax in \(line)")
        }
        words.append(String(argumentBytes: word))
      } else {
        let word = rest.prefix { !$0.isWhitespace }
        words.append(String(word))
        rest = rest.dropFirst(word.count)
      }
    }
    return words
  }
}
