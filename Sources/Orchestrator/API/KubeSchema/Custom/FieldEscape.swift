/// Names of fields as expressions write them, where they aren't names there: `x-port` is `x__dash__port`.
///
/// Source: Kubernetes, "Extend the Kubernetes API with CustomResourceDefinitions", "Escaping".
package enum FieldEscape {
  private static let parts = [
    ("__", "__underscores__"), (".", "__dot__"), ("-", "__dash__"), ("/", "__slash__"),
  ]
  /// Reserved. A field of such a name may be selected with its escape or without.
  static let words: Set<String> = [
    "as", "break", "const", "continue", "else", "false", "for", "function", "if", "import", "in",
    "let", "loop", "namespace", "null", "package", "return", "true", "var", "void", "while",
  ]

  /// Whether expressions can use a name as it is.
  package static func isName(_ text: String) -> Bool {
    !words.contains(text) && !(text.first?.isNumber ?? true)
      && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
  }

  /// - Returns: nil where no expression can name the field.
  static func escape(_ name: String) -> String? {
    if words.contains(name) { return "__\(name)__" }
    var result = ""
    var rest = name[...]
    while let next = rest.first {
      if let (text, escape) = parts.first(where: { rest.hasPrefix($0.0) }) {
        result += escape
        rest = rest.dropFirst(text.count)
        continue
      }
      guard next.isASCII,
        next.isLetter || next == "_" || next.isNumber && rest.startIndex != name.startIndex
      else { return nil }
      result.append(rest.removeFirst())
    }
    return result.isEmpty ? nil : result
  }

  /// The field that an expression means.
  static func unescape(_ name: String) -> String {
    guard name.contains("__") else { return name }
    if name.hasPrefix("__"), name.hasSuffix("__"), name.count > 4 {
      let word = String(name.dropFirst(2).dropLast(2))
      if words.contains(word) { return word }
    }
    var result = ""
    var rest = name[...]
    while let next = rest.first {
      if let (text, escape) = parts.first(where: { rest.hasPrefix($0.1) }) {
        result += text
        rest = rest.dropFirst(escape.count)
      } else {
        result.append(next)
        rest.removeFirst()
      }
    }
    return result
  }
}
