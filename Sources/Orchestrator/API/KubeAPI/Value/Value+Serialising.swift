extension Value {
  /// Compact JSON, in the order of the keys.
  public var json: [UInt8] { JSONWriter.write(self) { text, _ in Array(text) } }

  /// The same; nil where more than `depth` arrays and objects lie within each other.
  public func json(nestedAtMost depth: Int) -> [UInt8]? { JSONWriter.write(self) { $1 <= depth ? Array($0) : nil } }

  /// Compact JSON as text.
  public var jsonString: String { JSONWriter.write(self) { text, _ in String(decoding: text, as: UTF8.self) } }

  /// JSON over several lines, indented by two blanks a level (kubectl's own is four).
  public func indentedJSON(by indent: Int = 2) -> String {
    let json = json
    return String(decoding: Value.indented(json, by: indent) ?? json, as: UTF8.self)
  }

  /// Spreads JSON over lines as `indentedJSON` has them, without reading its values.
  ///
  /// - Parameters:
  ///   - json: well-formed JSON.
  ///   - limit: what deep nesting may make of it, in bytes.
  /// - Returns: nil for more than that.
  public static func indented(
    _ json: [UInt8], by indent: Int = 2, limit: Int = .max
  ) -> [UInt8]? {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(json.count + json.count / 2)
    var level = 0
    var isInString = false
    var isEscaped = false
    /// Whether the last byte opened an object or an array: one without content stays on its line.
    var hasOpened = false
    for byte in json {
      if isInString {
        bytes.append(byte)
        if isEscaped {
          isEscaped = false
        } else if byte == UInt8(ascii: "\\") {
          isEscaped = true
        } else if byte == UInt8(ascii: "\"") {
          isInString = false
        }
        continue
      }
      // Blanks between values: they are made anew.
      if byte <= UInt8(ascii: " ") { continue }
      let closes = byte == UInt8(ascii: "}") || byte == UInt8(ascii: "]")
      if closes { level = max(0, level - 1) }
      if closes != hasOpened { beginLine(indent * level, in: &bytes) }
      hasOpened = false
      bytes.append(byte)
      switch byte {
      case UInt8(ascii: "{"), UInt8(ascii: "["):
        level += 1
        hasOpened = true
      case UInt8(ascii: ","): beginLine(indent * level, in: &bytes)
      case UInt8(ascii: ":"): bytes.append(UInt8(ascii: " "))
      case UInt8(ascii: "\""): isInString = true
      default: break
      }
      if bytes.count > limit { return nil }
    }
    return bytes
  }

  private static func beginLine(_ blanks: Int, in bytes: inout [UInt8]) {
    bytes.append(UInt8(ascii: "\n"))
    for _ in 0..<blanks { bytes.append(UInt8(ascii: " ")) }
  }

  // MARK: Scalars

  /// The shortest text that reads back as `value`, plain between 1e-6 and 1e21 as Go writes it.
  /// An integral double keeps no fraction in Go (`1`); here it stays a double when read again (`1.0`
  /// is written), so that a round trip changes nothing.
  static func text(of value: Double) -> String {
    guard value.isFinite else { return "null" }
    return value.description
  }
}
