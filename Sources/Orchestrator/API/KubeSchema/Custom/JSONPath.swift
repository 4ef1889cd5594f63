import KubeAPI

/// A path to a value, as a CRD's printer columns have them: `.status.conditions[?(@.type=="Ready")].status`.
///
/// It has members by name, `*`, `..`, indexes, slices, unions, and filters that compare a member with a literal or test
/// that it exists. Source: Kubernetes, "JSONPath Support".
public struct JSONPath: Sendable {
  enum Limits {
    /// The values that one search may look at. Each `..` and each union multiplies them.
    static let visits: Int = 50_000
  }

  private enum Selector: Sendable {
    case member(String)
    case element(Int)
    case slice(from: Int?, to: Int?, stride: Int)
    case all
    /// The elements whose value at a path passes a test.
    case filter([String], @Sendable (Value) -> Bool)
  }

  private enum Step: Sendable {
    /// What each of the selectors finds, in their order.
    case union([Selector])
    /// A value and everything below it.
    case descent
  }

  private var steps: [Step] = []

  /// - Returns: nil for what is no such path.
  public init?(_ text: String) {
    var rest: Substring = Self.trimmed(text[...])
    if rest.first == "{", rest.last == "}" { rest = rest.dropFirst().dropLast() }
    if rest.first == "$" { rest.removeFirst() }
    while let first: Character = rest.popFirst() {
      switch first {
      case "." where rest.first == ".": steps.append(.descent)
      case ".":
        let name: String = Self.takeName(from: &rest)
        if name.isEmpty, rest.first != "[" { return nil }
        if !name.isEmpty { steps.append(.union([name == "*" ? .all : .member(name)])) }
      case "[":
        guard let end: String.Index = Self.firstUnquoted(of: "]", in: rest),
          let selectors: [Selector] = Self.selectors(rest[..<end])
        else { return nil }
        steps.append(.union(selectors))
        rest = rest[end...].dropFirst()
      default: return nil
      }
    }
  }

  /// The first value that the path leads to; null for none.
  public func first(in value: Value) -> Value {
    var pending: [(value: Value, step: Int)] = [(value, 0)]
    var visits: Int = 0
    while let (value, index) = pending.popLast() {
      if index == steps.count { return value }
      var found: [(value: Value, step: Int)] = []
      switch steps[index] {
      case .descent:
        found = [(value, index + 1)] + Self.select(.all, in: value).map { ($0, index) }
        visits += found.count
      case .union(let selectors):
        for selector in selectors where visits <= Limits.visits {
          let selected: [Value] = Self.select(selector, in: value)
          if case .filter = selector { visits += value.elements.count }
          visits += 1 + selected.count
          found += selected.map { ($0, index + 1) }
        }
      }
      if visits > Limits.visits { break }
      pending += found.reversed()
    }
    return .null
  }

  private static func select(_ selector: Selector, in value: Value) -> [Value] {
    let elements: [Value] = value.elements
    func place(_ index: Int) -> Int { index < 0 ? elements.count + index : index }
    switch selector {
    case .member(let name): return value.find(name).map { [$0] } ?? []
    case .element(let index): return elements.indices.contains(place(index)) ? [elements[place(index)]] : []
    case .slice(let start, let end, let distance):
      let places: StrideTo<Int> = stride(
        from: max(0, place(start ?? 0)), to: min(elements.count, place(end ?? elements.count)),
        by: min(distance, elements.count + 1))
      return places.map { elements[$0] }
    case .all: return elements + value.members.map(\.value)
    case .filter(let path, let test): return elements.filter { $0.find(path: path).map(test) == true }
    }
  }

  // MARK: Parsing

  /// A dot in a name has a backslash before it.
  private static func takeName(from rest: inout Substring) -> String {
    var name: String = ""
    while let next: Character = rest.first, next != ".", next != "[" {
      rest.removeFirst()
      name.append(next == "\\" ? rest.popFirst() ?? next : next)
    }
    return name
  }

  /// Parses the text between brackets.
  private static func selectors(_ text: Substring) -> [Selector]? {
    if text.hasPrefix("?("), text.hasSuffix(")") { return filter(text.dropFirst(2).dropLast()).map { [$0] } }
    var selectors: [Selector] = []
    var rest: Substring = text
    while true {
      let end: String.Index = firstUnquoted(of: ",", in: rest) ?? rest.endIndex
      guard let selector: Selector = selector(trimmed(rest[..<end])) else { return nil }
      selectors.append(selector)
      if end == rest.endIndex { return selectors }
      rest = rest[end...].dropFirst()
    }
  }

  private static func selector(_ text: Substring) -> Selector? {
    if text == "*" { return .all }
    if let name: String = unquoted(text) { return .member(name.filter { $0 != "\\" }) }
    let parts: [Substring] = text.split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count <= 3, parts.allSatisfy({ $0.isEmpty || Int($0) != nil }) else { return nil }
    if parts.count == 1 { return .element(Int(text) ?? 0) }
    let distance: Int = parts.count == 3 ? Int(parts[2]) ?? 1 : 1
    return distance > 0 ? .slice(from: Int(parts[0]), to: Int(parts[1]), stride: distance) : nil
  }

  private static func filter(_ text: Substring) -> Selector? {
    let signs: Set<Character> = ["=", "!", "<", ">"]
    let left: Substring = text.prefix { !signs.contains($0) }
    let relation: Substring = text[left.endIndex...].prefix(while: signs.contains)
    var rest: Substring = trimmed(left)
    guard rest.popFirst() == "@" else { return nil }
    var path: [String] = []
    while let dot: Character = rest.popFirst() {
      guard dot == "." else { return nil }
      path.append(takeName(from: &rest))
    }
    if relation.isEmpty { return .filter(path) { _ in true } }
    let literal: Substring = trimmed(text[relation.endIndex...])
    guard let wanted: Value = unquoted(literal).map({ Value($0) }) ?? (try? Value(json: Array(literal.utf8))) else {
      return nil
    }
    switch relation {
    case "==": return .filter(path) { $0 == wanted }
    case "!=": return .filter(path) { $0 != wanted }
    case "<": return .filter(path) { isLess($0, wanted) }
    case ">": return .filter(path) { isLess(wanted, $0) }
    case "<=": return .filter(path) { $0 == wanted || isLess($0, wanted) }
    case ">=": return .filter(path) { $0 == wanted || isLess(wanted, $0) }
    default: return nil
    }
  }

  private static func isLess(_ left: Value, _ right: Value) -> Bool {
    if let left: Double = left.double, let right: Double = right.double { return left < right }
    guard let left: String = left.string, let right: String = right.string else { return false }
    return left.utf8.lexicographicallyPrecedes(right.utf8)
  }

  private static func firstUnquoted(of wanted: Character, in text: Substring) -> String.Index? {
    var quote: Character?
    return text.firstIndex { character in
      if character == quote {
        quote = nil
      } else if quote == nil, character == "'" || character == "\"" {
        quote = character
      }
      return quote == nil && character == wanted
    }
  }

  private static func unquoted(_ text: Substring) -> String? {
    guard text.count >= 2, let quote = text.first, quote == "'" || quote == "\"", text.last == quote else { return nil }
    return String(text.dropFirst().dropLast())
  }

  private static func trimmed(_ text: Substring) -> Substring {
    var text: Substring = text.drop { $0 == " " }
    while text.last == " " { text.removeLast() }
    return text
  }
}
