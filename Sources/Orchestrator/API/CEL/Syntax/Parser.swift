/// Reads an expression. Source: the CEL specification, "Syntax"; the texts of errors are cel-go's.
///
/// The first syntax error ends it: what follows from one is seldom worth reading.
struct Parser {
  typealias Issue = CompilationError.Issue

  enum Limits {
    /// How deep expressions may be nested: whoever walks one takes stack in proportion.
    static let depth = 250
    /// How long they may be, in characters.
    static let length = 100_000
  }

  private let tokens: [Token]
  private var position = 0
  private var depth = 0
  private var hasBindings: Bool = false

  private init(_ tokens: [Token]) { self.tokens = tokens }

  /// - Throws: what is wrong with the expression's syntax.
  static func parse(_ source: String, hasBindings: Bool = false) throws(CompilationError) -> Node {
    let length = source.unicodeScalars.count
    guard length <= Limits.length else {
      let message =
        "expression code point size exceeds limit: size: \(length), limit \(Limits.length)"
      throw CompilationError([Issue(offset: 0, message: message)], in: "")
    }
    let lexer = Lexer(source)
    var parser = Parser(lexer.tokens)
    parser.hasBindings = hasBindings
    let node: Node
    do throws(Issue) {
      node = try parser.expression()
      if parser.token.kind != .end { throw parser.unexpected("<EOF>") }
    } catch {
      throw CompilationError(lexer.issues + [error], in: source)
    }
    guard lexer.issues.isEmpty else { throw CompilationError(lexer.issues, in: source) }
    return node
  }

  // MARK: Tokens

  private var token: Token { tokens[position] }
  private var following: Token { tokens[min(position + 1, tokens.count - 1)] }

  private mutating func take() -> Token {
    defer { if position < tokens.count - 1 { position += 1 } }
    return token
  }

  private mutating func take(_ symbol: String) -> Token? { token.isSymbol(symbol) ? take() : nil }

  private mutating func expect(_ symbol: String) throws(Issue) {
    guard take(symbol) == nil else { return }
    if following.isSymbol(symbol)
      || token.kind != .end && ![")", "]", "}", ",", ":"].contains(token.text)
    {
      throw unexpected("'\(symbol)'")
    }
    throw syntaxError("missing '\(symbol)' at '\(token.shown)'")
  }

  private func syntaxError(_ message: String) -> Issue {
    Issue(offset: token.offset, message: "Syntax error: \(message)", isSyntaxError: true)
  }

  /// A token that could be left out is one too many; another one is a wrong one.
  private func unexpected(_ wanted: String) -> Issue {
    let isExtra =
      token.kind != .end
      && (wanted == "<EOF>" ? following.kind == .end : following.kind != .end)
    return syntaxError(
      "\(isExtra ? "extraneous" : "mismatched") input '\(token.shown)' expecting \(wanted)")
  }

  private func makeNode(_ offset: Int, _ kind: Node.Kind) throws(Issue) -> Node {
    let node = Node(offset, kind)
    if node.depth > Limits.depth { throw tooDeep }
    return node
  }

  private var tooDeep: Issue {
    Issue(offset: 0, message: "expression recursion limit exceeded: \(Limits.depth)")
  }

  // MARK: Operators

  private mutating func expression() throws(Issue) -> Node {
    depth += 1
    defer { depth -= 1 }
    if depth > Limits.depth { throw tooDeep }
    let condition = try binary(0)
    guard let mark = take("?") else { return condition }
    let first = try binary(0)
    try expect(":")
    return try makeNode(
      mark.offset, .operation(.conditional, [condition, first, try expression()]))
  }

  /// With its strength: the greater binds first.
  private static let operators: [String: (operation: Operation, strength: Int)] = [
    "||": (.or, 0), "&&": (.and, 1), "==": (.equal, 2), "!=": (.notEqual, 2), "<": (.less, 2),
    "<=": (.lessOrEqual, 2),
    ">": (.greater, 2), ">=": (.greaterOrEqual, 2), "in": (.contained, 2), "+": (.add, 3),
    "-": (.subtract, 3),
    "*": (.multiply, 4), "/": (.divide, 4), "%": (.remainder, 4),
  ]

  /// - Parameter strength: weaker operators are left to the caller.
  private mutating func binary(_ strength: Int) throws(Issue) -> Node {
    var left = try unary()
    while token.kind == .symbol, let next = Self.operators[token.text], next.strength >= strength {
      let symbol = take()
      var operands = [left, try binary(next.strength + 1)]
      if next.operation == .and || next.operation == .or {
        // Any number of them: long ones aren't deep ones.
        while take(symbol.text) != nil { operands.append(try binary(next.strength + 1)) }
      }
      left = try makeNode(symbol.offset, .operation(next.operation, operands))
    }
    return left
  }

  private mutating func unary() throws(Issue) -> Node {
    guard token.isSymbol("!") || token.isSymbol("-") else { return try member(of: try primary()) }
    let first = take()
    var isOdd = true
    while take(first.text) != nil { isOdd.toggle() }
    let isNumber = token.kind == .int || token.kind == .double
    if first.text == "-", isNumber {
      // The minus in front of a number is a part of it: there is no other way to write the least one.
      let number = try literal(take(), isNegative: isOdd, at: first.offset)
      return try member(of: number)
    }
    let operand = try member(of: try primary())
    return isOdd
      ? try makeNode(first.offset, .operation(first.text == "!" ? .not : .negate, [operand]))
      : operand
  }

  // MARK: Members

  private mutating func member(of first: Node) throws(Issue) -> Node {
    var node = first
    while true {
      if let dot = take(".") {
        let isOptional = take("?") != nil
        guard token.kind == .name || token.isSymbol("in") else {
          throw syntaxError(
            ["true", "false", "null"].contains(token.text)
              ? "mismatched input '\(token.text)' expecting IDENTIFIER"
              : "no viable alternative at input '.\(token.kind == .end ? "" : token.text)'")
        }
        let name = take().text.filter { $0 != "`" }
        if !isOptional, let bracket = take("(") {
          let call = Call(
            name: name, target: node, arguments: try arguments(until: ")"), offset: bracket.offset)
          node = try makeNode(bracket.offset, try call.expanded(hasBindings: hasBindings))
        } else {
          node = try makeNode(dot.offset, .select(node, name, isOptional: isOptional))
        }
      } else if let bracket = take("[") {
        let operation = take("?") == nil ? Operation.index : .optionalIndex
        let key = try expression()
        try expect("]")
        node = try makeNode(bracket.offset, .operation(operation, [node, key]))
      } else if token.isSymbol("{"), let name = node.qualifiedName {
        let offset = take().offset
        node = try makeNode(offset, .message(name, try entries(areFields: true)))
      } else {
        return node
      }
    }
  }

  private mutating func arguments(until end: String) throws(Issue) -> [Node] {
    var list: [Node] = []
    if take(end) != nil { return list }
    repeat { list.append(try expression()) } while take(",") != nil
    try expect(end)
    return list
  }

  private static let beginnings =
    "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}"

  private static let reserved: Set<String> = [
    "as", "break", "const", "continue", "else", "for", "function", "if", "import", "let", "loop",
    "package",
    "namespace", "return", "var", "void", "while",
  ]

  private mutating func primary() throws(Issue) -> Node {
    let first = token
    switch first.kind {
    case .int, .uint, .double, .string, .bytes: return try literal(take(), at: first.offset)
    case .name: return try name("")
    case .symbol:
      switch first.text {
      case "(":
        _ = take()
        let node = try expression()
        try expect(")")
        return node
      case "[":
        _ = take()
        return try makeNode(first.offset, .list(try elements()))
      case "{":
        _ = take()
        return try makeNode(first.offset, .map(try entries()))
      case ".":
        _ = take()
        if token.kind == .name { return try name(".") }
      case "true", "false":
        return try makeNode(take().offset, .literal(.bool(first.text == "true")))
      case "null": return try makeNode(take().offset, .literal(.null))
      default: break
      }
    case .end: break
    }
    throw unexpected(Self.beginnings)
  }

  private func literal(_ token: Token, isNegative: Bool = false, at offset: Int) throws(Issue)
    -> Node
  {
    do throws(Literals.Problem) {
      return Node(offset, .literal(try Literals.value(of: token, isNegative: isNegative)))
    } catch {
      throw Issue(offset: offset, message: error.message)
    }
  }

  private mutating func name(_ prefix: String) throws(Issue) -> Node {
    let word = take()
    if Self.reserved.contains(word.text) {
      throw Issue(offset: word.offset, message: "reserved identifier: \(word.text)")
    }
    guard let bracket = take("(") else {
      return try makeNode(word.offset, .name(prefix + word.text))
    }
    let call = Call(
      name: prefix + word.text, target: nil, arguments: try arguments(until: ")"),
      offset: bracket.offset)
    return try makeNode(bracket.offset, try call.expanded())
  }

  // MARK: Lists and maps

  /// One comma may follow the last element.
  private mutating func elements() throws(Issue) -> [Node.Element] {
    var list: [Node.Element] = []
    while take("]") == nil {
      let isOptional = take("?") != nil
      list.append(Node.Element(value: try expression(), isOptional: isOptional))
      if take(",") == nil {
        try expect("]")
        break
      }
    }
    return list
  }

  /// Errors about a field point to its colon.
  private mutating func fieldName() throws(Issue) -> Node {
    guard token.kind == .name else {
      throw syntaxError("mismatched input '\(token.shown)' expecting {'}', ',', '?', IDENTIFIER, ESC_IDENTIFIER}")
    }
    let name = take().text.filter { $0 != "`" }
    return Node(token.offset, .literal(.string(name)))
  }

  private mutating func entries(areFields: Bool = false) throws(Issue) -> [Node.Entry] {
    var list: [Node.Entry] = []
    while take("}") == nil {
      let isOptional = take("?") != nil
      let key = try areFields ? fieldName() : expression()
      try expect(":")
      list.append(Node.Entry(key: key, value: try expression(), isOptional: isOptional))
      if take(",") == nil {
        try expect("}")
        break
      }
    }
    return list
  }
}
