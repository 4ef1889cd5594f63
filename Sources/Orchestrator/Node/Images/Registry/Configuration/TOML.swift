import KubeAPI

/// Reads the part of TOML 1.0 that `hosts.toml` is written in: tables, inline tables, dotted and quoted keys, strings
/// of all four kinds, booleans and arrays. Numbers, dates and arrays of tables are rejected, because no setting uses
/// them.
///
/// Tables keep the order of their keys, because that is the order of the mirrors.
struct TOML {
  private typealias Scalar = Unicode.Scalar

  private let text: [Scalar]
  private var position = 0

  /// - Parameter text: with LF line ends.
  /// - Throws: ``ImageError`` that names the line.
  static func parse(_ text: String) throws -> Value {
    var reader = TOML(text: Array(text.unicodeScalars))
    return try reader.document()
  }

  private init(text: [Scalar]) { self.text = text }

  private mutating func document() throws -> Value {
    var root = Value.object(Value.Object())
    var table: [String] = []
    var headers: Set<[String]> = []
    while true {
      skipBlanks(andLines: true)
      if next == nil { return root }
      if take("[") {
        table = try key()
        try expect("]")
        guard headers.insert(table).inserted else { throw fault("duplicate table") }
        try insert(nil, at: table[...], in: &root)
      } else {
        let (path, value) = try pair(depth: 0)
        try insert(value, at: (table + path)[...], in: &root)
      }
      skipBlanks()
      guard next == nil || next == "\n" else { throw fault("expected the end of the line") }
    }
  }

  /// - Parameter value: nil to create a table at the path unless one already exists.
  private func insert(_ value: Value?, at path: ArraySlice<String>, in table: inout Value) throws {
    guard table.object != nil else { throw fault("a key is used for a value and for a table") }
    guard let name = path.first else { return }
    if let value, path.count == 1 {
      guard !table.has(name) else { throw fault("duplicate key") }
      return table.set(name, to: value)
    }
    var inner = table.find(name) ?? .object(Value.Object())
    try insert(value, at: path.dropFirst(), in: &inner)
    table.set(name, to: inner)
  }

  private mutating func pair(depth: Int) throws -> ([String], Value) {
    let path = try key()
    try expect("=")
    skipBlanks()
    return (path, try value(depth: depth))
  }

  private mutating func key() throws -> [String] {
    var parts: [String] = []
    repeat {
      skipBlanks()
      if next == "\"" || next == "'" {
        parts.append(try string())
      } else {
        let bare = word()
        guard !bare.isEmpty else { throw fault("expected a key") }
        parts.append(bare)
      }
      guard parts.count < ConfigurationValue.Limits.depth else { throw fault("a key has too many parts") }
      skipBlanks()
    } while take(".")
    return parts
  }

  private mutating func value(depth: Int) throws -> Value {
    guard depth < ConfigurationValue.Limits.depth else { throw fault("values are nested too deeply") }
    if next == "\"" || next == "'" { return .string(try string()) }
    if take("[") {
      var array: [Value] = []
      while try hasElement(before: "]", isFirst: array.isEmpty) { array.append(try value(depth: depth + 1)) }
      return .array(array)
    }
    if take("{") {
      var table = Value.object(Value.Object())
      while try hasElement(before: "}", isFirst: table.members.isEmpty) {
        let (path, value) = try pair(depth: depth + 1)
        try insert(value, at: path[...], in: &table)
      }
      return table
    }
    switch word() {
    case "true": return .bool(true)
    case "false": return .bool(false)
    default: throw fault("expected a quoted string, true, false, an array or a table")
    }
  }

  /// Goes to the next element of an array or an inline table, or behind its end.
  private mutating func hasElement(before end: String, isFirst: Bool) throws -> Bool {
    skipBlanks(andLines: true)
    if take(end) { return false }
    guard isFirst || take(",") else { throw fault("expected , or \(end)") }
    skipBlanks(andLines: true)
    return !take(end)
  }

  private mutating func string() throws -> String {
    let quote = next == "'" ? "'" : "\""
    let long = String(repeating: quote, count: 3)
    let isLong = take(long)
    _ = take(isLong ? "\n" : quote)
    var result = String.UnicodeScalarView()
    while !take(isLong ? long : quote) {
      guard let scalar = next, isLong || scalar != "\n" else { throw fault("unterminated string") }
      position += 1
      if scalar != "\\" || quote == "'" {
        result.append(scalar)
      } else if isLong, next?.properties.isWhitespace == true {
        while next?.properties.isWhitespace == true { position += 1 }
      } else {
        result.append(try escaped())
      }
    }
    return String(result)
  }

  /// Reads the escape sequence after a backslash, and returns its character.
  private mutating func escaped() throws -> Scalar {
    let simple: [String: Scalar] = [
      "b": "\u{8}", "t": "\t", "n": "\n", "f": "\u{C}", "r": "\r", "\"": "\"", "\\": "\\",
    ]
    for (letter, meaning) in simple where take(letter) { return meaning }
    let count = take("u") ? 4 : take("U") ? 8 : 0
    let digits = String(String.UnicodeScalarView(text[position...].prefix(count)))
    guard digits.count == count, let number = UInt32(digits, radix: 16), let scalar = Scalar(number) else {
      throw fault("a string has an unknown escape")
    }
    position += count
    return scalar
  }

  // MARK: Characters

  private var next: Scalar? { position < text.count ? text[position] : nil }

  private mutating func take(_ expected: String) -> Bool {
    guard text[position...].starts(with: expected.unicodeScalars) else { return false }
    position += expected.unicodeScalars.count
    return true
  }

  private mutating func expect(_ expected: String) throws {
    guard take(expected) else { throw fault("expected \(expected); a key with : or / needs quotes") }
  }

  private mutating func word() -> String {
    let scalars = text[position...].prefix { scalar in
      scalar.isASCII && (scalar.properties.isAlphabetic || "0123456789_-".unicodeScalars.contains(scalar))
    }
    position += scalars.count
    return String(String.UnicodeScalarView(scalars))
  }

  /// Comments count as blanks.
  private mutating func skipBlanks(andLines: Bool = false) {
    while let scalar = next {
      if scalar == "#" {
        while next != nil, next != "\n" { position += 1 }
      } else if scalar == " " || scalar == "\t" || andLines && scalar == "\n" {
        position += 1
      } else {
        return
      }
    }
  }

  private func fault(_ problem: String) -> ImageError {
    ImageError(.configuration, "line \(text[..<position].count { $0 == "\n" } + 1): \(problem)")
  }
}
