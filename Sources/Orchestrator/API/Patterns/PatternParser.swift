/// A part of a regular expression.
indirect enum PatternPart: Sendable {
  enum Place: Sendable {
    case textStart, textEnd, lineStart, lineEnd, wordBorder, noWordBorder
  }

  case character(CharacterClass)
  case place(Place)
  /// Records the position: slot 2n where group n begins, counted from 0, and the next slot where it ends.
  case mark(Int)
  case sequence([PatternPart])
  /// The first is preferred.
  case alternatives([PatternPart])
  /// - Parameter most: nil for any number.
  case repeated(PatternPart, least: Int, most: Int?, isLazy: Bool)
}

/// Reads a regular expression. Source: RE2, "Syntax".
struct PatternParser {
  enum Limits {
    static let depth = 100
    static let repetitions = 1_000
    /// Characters, classes and groups. Far more than a program has steps, and reached before they fill the memory.
    static let parts = 200_000
  }

  private struct Flags {
    var ignoresCase = false
    var isMultiline = false
    var dotTakesLineEnds = false
    var isLazy = false
  }

  private let source: Substring.UnicodeScalarView
  private var rest: Substring.UnicodeScalarView
  private var flags = Flags()
  private var depth = 0
  /// Repetitions of what is repeated already, as in `a*(?i)*`: they nest without brackets.
  private var stacked = 0
  private var partCount: Int = 0
  /// The capture groups so far; nil if groups capture nothing.
  private(set) var groupCount: Int?

  init(_ source: String) {
    self.source = source.unicodeScalars[...]
    rest = self.source
  }

  /// With the captures and flags of a `BytePattern`.
  init(forBytes source: String) {
    self.init(source)
    (groupCount, flags.ignoresCase, flags.dotTakesLineEnds) = (0, true, true)
  }

  mutating func parse() throws(PatternError) -> PatternPart {
    let part = try alternatives()
    if !rest.isEmpty { throw PatternError("unexpected )", String(source)) }
    return part
  }

  private mutating func take(_ text: String) -> Bool {
    guard rest.starts(with: text.unicodeScalars) else { return false }
    rest = rest.dropFirst(text.unicodeScalars.count)
    return true
  }

  // MARK: Structure

  private mutating func alternatives() throws(PatternError) -> PatternPart {
    depth += 1
    defer { depth -= 1 }
    if depth > Limits.depth { throw PatternError("expression nests too deeply", String(source)) }
    let outer = flags
    defer { flags = outer }
    var parts = [try sequence()]
    while take("|") { parts.append(try sequence()) }
    return parts.count == 1 ? parts[0] : .alternatives(parts)
  }

  /// What has been read since a place.
  private func text(since start: Substring.UnicodeScalarView) -> String { String(start[..<rest.startIndex]) }

  private mutating func sequence() throws(PatternError) -> PatternPart {
    var parts: [PatternPart] = []
    /// Where the repetition begins that was read just now.
    var previous: Substring.UnicodeScalarView?
    var isRepeated = false
    while let next = rest.first, next != "|", next != ")" {
      let start = rest
      guard let (least, most) = try repetition() else {
        let new = try single()
        partCount += new.count
        if partCount > Limits.parts { throw PatternError("expression too large", "") }
        parts += new
        previous = nil
        if !new.isEmpty { isRepeated = false }
        continue
      }
      let isLazy = take("?") != flags.isLazy
      if let previous { throw PatternError("invalid nested repetition operator", text(since: previous)) }
      guard let part = parts.popLast() else {
        throw PatternError("missing argument to repetition operator", text(since: start))
      }
      if isRepeated { stacked += 1 }
      if stacked > Limits.depth { throw PatternError("expression nests too deeply", String(source)) }
      parts.append(.repeated(part, least: least, most: most, isLazy: isLazy))
      (previous, isRepeated) = (start, true)
    }
    return parts.count == 1 ? parts[0] : .sequence(parts)
  }

  private mutating func repetition() throws(PatternError) -> (least: Int, most: Int?)? {
    if take("*") { return (0, nil) }
    if take("+") { return (1, nil) }
    if take("?") { return (0, 1) }
    guard rest.first == "{", let end = rest.dropFirst().firstIndex(where: { $0 != "," && !("0"..."9").contains($0) }),
      rest[end] == "}"
    else { return nil }
    let text = String(rest[rest.index(after: rest.startIndex)..<end])
    let numbers = text.split(separator: ",", maxSplits: 1, omittingEmptySubsequences: false)
    func isNumber(_ text: Substring) -> Bool {
      !text.isEmpty && !text.contains(",") && (text == "0" || text.first != "0")
    }
    // What isn't of this form is a text with braces.
    guard isNumber(numbers[0]), numbers.count == 1 || numbers[1].isEmpty || isNumber(numbers[1])
    else { return nil }
    rest = rest[rest.index(after: end)...]
    let least = Int(numbers[0]) ?? .max
    let most = numbers.count == 1 ? least : numbers[1].isEmpty ? nil : Int(numbers[1]) ?? .max
    guard max(least, most ?? 0) <= Limits.repetitions, most ?? least >= least else {
      throw PatternError("invalid repeat count", "{\(text)}")
    }
    return (least, most)
  }

  /// - Returns: nothing for flags, and a part for each character that `\Q` quotes.
  private mutating func single() throws(PatternError) -> [PatternPart] {
    let start = rest
    guard let next = rest.popFirst() else { return [] }
    switch next {
    case "(": return try group(start).map { [$0] } ?? []
    case "[": return [.character(try brackets())]
    case ".": return [.character((flags.dotTakesLineEnds ? CharacterClass.none : .lineEnds).negated)]
    case "^": return [.place(flags.isMultiline ? .lineStart : .textStart)]
    case "$": return [.place(flags.isMultiline ? .lineEnd : .textEnd)]
    case "\\": return try escaped()
    default: return [literal(next.value)]
    }
  }

  private func literal(_ code: UInt32) -> PatternPart {
    var own = CharacterClass.none
    own.insert(code...code)
    own.ignoresCase = flags.ignoresCase
    return .character(own)
  }

  /// - Parameter start: at the bracket.
  private mutating func group(_ start: Substring.UnicodeScalarView) throws(PatternError) -> PatternPart? {
    let outer = flags
    var number = groupCount
    if take("?P<") || take("?<") {
      let name = rest.prefix { $0 != ">" }
      rest = rest[name.endIndex...]
      guard take(">"), !name.isEmpty, name.allSatisfy(CharacterClass.words.contains) else {
        throw PatternError("invalid named capture", text(since: start))
      }
    } else if take("?") {
      guard try readFlags(start) else { return nil }
      number = nil
    }
    if let number { groupCount = number + 1 }
    defer { flags = outer }
    let part = try alternatives()
    guard take(")") else { throw PatternError("missing closing )", String(source)) }
    return number.map { .sequence([.mark(2 * $0), part, .mark(2 * $0 + 1)]) } ?? part
  }

  /// - Returns: whether they are for a group, and not for what follows.
  private mutating func readFlags(_ start: Substring.UnicodeScalarView) throws(PatternError) -> Bool {
    var isOn = true
    var last: Unicode.Scalar?
    reading: while let next = rest.popFirst() {
      switch next {
      case "i": flags.ignoresCase = isOn
      case "m": flags.isMultiline = isOn
      case "s": flags.dotTakesLineEnds = isOn
      case "U": flags.isLazy = isOn
      case "-" where isOn: isOn = false
      case ":" where last != "-": return true
      case ")" where last != "-": return false
      default: break reading
      }
      last = next
    }
    throw PatternError("invalid or unsupported Perl syntax", text(since: start))
  }

  // MARK: Characters

  private mutating func escaped() throws(PatternError) -> [PatternPart] {
    if take("A") { return [.place(.textStart)] }
    if take("z") { return [.place(.textEnd)] }
    if take("b") { return [.place(.wordBorder)] }
    if take("B") { return [.place(.noWordBorder)] }
    if take("Q") {
      var parts: [PatternPart] = []
      while !rest.isEmpty, !take("\\E") {
        let next = rest.removeFirst()
        parts.append(literal(next.value))
      }
      return parts
    }
    if let named = try namedClass() { return [.character(named)] }
    let code = try escapedCode()
    return [literal(code)]
  }

  /// `\d`, `\pL`, `\p{Greek}` and the like.
  private mutating func namedClass() throws(PatternError) -> CharacterClass? {
    let start = rest
    guard let letter = rest.popFirst() else { return nil }
    var isNegated = ("A"..."Z").contains(letter)
    var found: CharacterClass
    switch letter {
    case "d", "D": found = .digits
    case "s", "S": found = .blanks
    case "w", "W": found = .words
    case "p", "P":
      let hasBraces = take("{")
      if hasBraces, take("^") { isNegated.toggle() }
      let name = hasBraces ? rest.prefix { $0 != "}" } : rest.prefix(1)
      rest = rest[name.endIndex...]
      guard !hasBraces || take("}"), let named = CharacterClass.unicode(String(name)) else {
        throw PatternError("invalid character class range", "\\" + text(since: start))
      }
      found = named
    default:
      rest = start
      return nil
    }
    found.ignoresCase = flags.ignoresCase
    return isNegated ? found.negated : found
  }

  private mutating func escapedCode() throws(PatternError) -> UInt32 {
    let start = rest
    guard let next = rest.popFirst() else {
      throw PatternError("trailing backslash at end of expression", "")
    }
    switch next {
    case "a": return 7
    case "f": return 12
    case "n": return 10
    case "r": return 13
    case "t": return 9
    case "v": return 11
    case "x":
      let hasBraces = take("{")
      let digits = hasBraces ? rest.prefix(while: \.properties.isASCIIHexDigit) : rest.prefix(2)
      rest = rest[digits.endIndex...]
      if digits.allSatisfy(\.properties.isASCIIHexDigit), let code = UInt32(String(digits), radix: 16),
        code <= 0x10FFFF, hasBraces ? take("}") : digits.count == 2
      {
        return code
      }
    case "0"..."7":
      let digits = rest.prefix(2).prefix { ("0"..."7").contains($0) }
      rest = rest[digits.endIndex...]
      // A single digit would refer to a group.
      if next == "0" || !digits.isEmpty, let code = UInt32(text(since: start), radix: 8) { return code }
    default:
      if next.isASCII, next == "_" || !CharacterClass.words.contains(next) { return next.value }
    }
    throw PatternError("invalid escape sequence", "\\" + text(since: start))
  }

  /// What is between `[` and `]`.
  private mutating func brackets() throws(PatternError) -> CharacterClass {
    let start = rest
    var own = CharacterClass([])
    own.isNegated = take("^")
    own.ignoresCase = flags.ignoresCase
    var isFirst = true
    while let next = rest.first, next != "]" || isFirst {
      isFirst = false
      if rest.starts(with: "[:".unicodeScalars), let found = try posixClass() {
        own.insert(found)
        continue
      }
      let first = rest
      rest.removeFirst()
      if next == "\\", let found = try namedClass() {
        own.insert(found)
        continue
      }
      let low = next == "\\" ? try escapedCode() : next.value
      var high = low
      if rest.first == "-", let end = rest.dropFirst().first, end != "]" {
        rest = rest.dropFirst(2)
        high = end == "\\" ? try escapedCode() : end.value
      }
      guard low <= high else {
        throw PatternError("invalid character class range", text(since: first))
      }
      own.insert(low...high)
    }
    guard take("]") else { throw PatternError("missing closing ]", "[" + String(start)) }
    return own
  }

  private mutating func posixClass() throws(PatternError) -> CharacterClass? {
    let text = String(rest.dropFirst(2).prefix { $0 != ":" && $0 != "]" })
    guard rest.dropFirst(2 + text.unicodeScalars.count).starts(with: ":]".unicodeScalars) else {
      return nil
    }
    guard let found = CharacterClass.posix(String(text.drop { $0 == "^" })) else {
      throw PatternError("invalid character class range", "[:\(text):]")
    }
    rest = rest.dropFirst(text.unicodeScalars.count + 4)
    return text.hasPrefix("^") ? found.negated : found
  }
}
