/// Cuts an expression into tokens.
struct Lexer {
  private let scalars: [Unicode.Scalar]
  private var position = 0
  private(set) var tokens: [Token] = []
  private(set) var issues: [CompilationError.Issue] = []

  init(_ source: String) {
    scalars = Array(source.unicodeScalars)
    while let token = next() { tokens.append(token) }
    tokens.append(Token(kind: .end, text: "", offset: scalars.count))
  }

  private func peek(_ distance: Int = 0) -> Unicode.Scalar? {
    position + distance < scalars.count ? scalars[position + distance] : nil
  }

  private func text(from start: Int) -> String {
    var view = String.UnicodeScalarView()
    view.append(contentsOf: scalars[start..<position])
    return String(view)
  }

  private static let symbols = [
    "==", "!=", "<=", ">=", "&&", "||", "<", ">", "[", "]", "{", "}", "(", ")", ".", ",", "-", "!",
    "?", ":", "+", "*",
    "/", "%",
  ]
  private static let words: Set<String> = ["true", "false", "null", "in"]

  private mutating func next() -> Token? {
    while true {
      skipBlanks()
      let start = position
      guard let first = peek() else { return nil }
      func token(_ kind: Token.Kind) -> Token {
        Token(kind: kind, text: text(from: start), offset: start)
      }
      if let kind = string() {
        if let kind { return token(kind) }
        fail(from: start)
        continue
      }
      if isLetter(first) {
        while let next = peek(), isLetter(next) || isDigit(next) { position += 1 }
        let word = token(.name)
        return Self.words.contains(word.text) ? token(.symbol) : word
      }
      if isDigit(first) || first == "." && peek(1).map(isDigit) ?? false { return token(number()) }
      if first == "`", quotedName() { return token(.name) }
      if let symbol = Self.symbols.first(where: { matches($0) }) {
        position += symbol.unicodeScalars.count
        return token(.symbol)
      }
      // What begins like a longer symbol is wrong together with what it ends on.
      position += "=&|".unicodeScalars.contains(first) && start + 1 < scalars.count ? 2 : 1
      fail(from: start)
    }
  }

  private mutating func fail(from start: Int) {
    issues.append(
      CompilationError.Issue(
        offset: start, message: "Syntax error: token recognition error at: '\(text(from: start))'", isSyntaxError: true)
    )
  }

  private func matches(_ symbol: String) -> Bool {
    scalars[position...].starts(with: symbol.unicodeScalars)
  }

  /// Comments go to the end of their line.
  private mutating func skipBlanks() {
    while let next = peek() {
      if next == "/", peek(1) == "/" {
        while let next = peek(), next != "\n" { position += 1 }
      } else if [" ", "\t", "\r", "\n", "\u{c}"].contains(next) {
        position += 1
      } else {
        return
      }
    }
  }

  private func isDigit(_ scalar: Unicode.Scalar) -> Bool { ("0"..."9").contains(scalar) }
  private func isLetter(_ scalar: Unicode.Scalar) -> Bool {
    ("a"..."z").contains(scalar) || ("A"..."Z").contains(scalar) || scalar == "_"
  }

  // MARK: Numbers

  private mutating func number() -> Token.Kind {
    if peek() == "0", peek(1) == "x", peek(2)?.properties.isASCIIHexDigit ?? false {
      position += 2
      while peek()?.properties.isASCIIHexDigit ?? false { position += 1 }
      return suffix() ?? .int
    }
    skipDigits()
    var isDouble = false
    if peek() == ".", peek(1).map(isDigit) ?? false {
      isDouble = true
      position += 1
      skipDigits()
    }
    if peek() == "e" || peek() == "E" {
      let sign = peek(1) == "+" || peek(1) == "-" ? 1 : 0
      if peek(1 + sign).map(isDigit) ?? false {
        isDouble = true
        position += 1 + sign
        skipDigits()
      }
    }
    return isDouble ? .double : suffix() ?? .int
  }

  private mutating func skipDigits() {
    while peek().map(isDigit) ?? false { position += 1 }
  }

  private mutating func suffix() -> Token.Kind? {
    guard peek() == "u" || peek() == "U" else { return nil }
    position += 1
    return .uint
  }

  // MARK: Texts

  /// A field's name that is none otherwise.
  private mutating func quotedName() -> Bool {
    guard let end = scalars[(position + 1)...].firstIndex(of: "`"), end > position + 1,
      !scalars[position..<end].contains("\n")
    else { return false }
    position = end + 1
    return true
  }

  /// - Returns: nil where there is no string, and no kind where one doesn't end.
  private mutating func string() -> Token.Kind?? {
    var distance = 0
    var kind = Token.Kind.string
    var isRaw = false
    if peek() == "b" || peek() == "B" { (kind, distance) = (.bytes, 1) }
    if peek(distance) == "r" || peek(distance) == "R" { (isRaw, distance) = (true, distance + 1) }
    guard let quote = peek(distance), quote == "\"" || quote == "'" else { return nil }
    position += distance
    let isLong = peek(1) == quote && peek(2) == quote
    let length = isLong ? 3 : 1
    position += length
    while let next = peek() {
      if next == "\\", !isRaw {
        position += min(2, scalars.count - position)
      } else if next == quote, !isLong || peek(1) == quote && peek(2) == quote {
        position += length
        return kind
      } else if !isLong, next == "\n" || next == "\r" {
        return .some(nil)
      } else {
        position += 1
      }
    }
    return .some(nil)
  }
}
