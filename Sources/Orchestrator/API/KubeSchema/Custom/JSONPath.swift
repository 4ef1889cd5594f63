import KubeAPI

/// A path to a value, as definitions of custom kinds have them: `.status.conditions[?(@.type=="Ready")].status`.
///
/// The part of the language that such paths may use: members by name, elements by number, all elements, and elements
/// that have a member of a certain value. Source: Kubernetes, "JSONPath Support".
public struct JSONPath: Sendable {
  private enum Step: Sendable {
    case member(String)
    case element(Int)
    case all
    case matching([String], Value)
  }

  private var steps: [Step] = []

  /// - Returns: nil for what is no such path.
  public init?(_ text: String) {
    var rest = text[...]
    if rest.first == "{", rest.last == "}" { rest = rest.dropFirst().dropLast() }
    if rest.first == "$" { rest.removeFirst() }
    while let first = rest.popFirst() {
      switch first {
      case ".":
        // A dot in a name has a backslash before it.
        var name = ""
        while let next = rest.first, next != ".", next != "[" {
          rest.removeFirst()
          if next == "\\", let escaped = rest.popFirst() { name.append(escaped) } else { name.append(next) }
        }
        guard !name.isEmpty else { return nil }
        steps.append(name == "*" ? .all : .member(name))
      case "[":
        guard let end = rest.firstIndex(of: "]"), let step = Self.subscripted(rest[..<end]) else {
          return nil
        }
        steps.append(step)
        rest = rest[rest.index(after: end)...]
      default: return nil
      }
    }
  }

  private static func subscripted(_ text: Substring) -> Step? {
    if text == "*" { return .all }
    if let number = Int(text) { return .element(number) }
    if let name = unquoted(text) { return .member(name) }
    guard text.hasPrefix("?(@."), text.hasSuffix(")") else { return nil }
    let sides = text.dropFirst(4).dropLast().split(separator: "==", maxSplits: 1)
    guard sides.count == 2 else { return nil }
    let path = sides[0].filter { $0 != " " }.split(separator: ".").map(String.init)
    let wanted = sides[1].drop { $0 == " " }
    if let text = unquoted(wanted) { return .matching(path, .string(text)) }
    return (try? Value(json: Array(wanted.utf8))).map { .matching(path, $0) }
  }

  private static func unquoted(_ text: Substring) -> String? {
    guard text.count >= 2, let quote = text.first, quote == "'" || quote == "\"", text.last == quote
    else { return nil }
    return String(text.dropFirst().dropLast())
  }

  /// The first value that the path leads to; null for none.
  public func first(in value: Value) -> Value {
    var found = [value]
    for step in steps {
      found = found.flatMap { value -> [Value] in
        switch step {
        case .member(let name): return value.has(name) ? [value[name]] : []
        case .element(let index):
          let elements = value.elements
          let place = index < 0 ? elements.count + index : index
          return elements.indices.contains(place) ? [elements[place]] : []
        case .all: return value.elements + value.members.map(\.value)
        case .matching(let path, let wanted):
          return value.elements.filter { $0.find(path: path) == wanted }
        }
      }
    }
    return found.first ?? .null
  }
}
