/// A word of an expression.
struct Token: Sendable {
  enum Kind: Sendable, Equatable {
    case name
    case int, uint, double
    case string, bytes
    /// An operator, a bracket, or one of `true`, `false`, `null` and `in`.
    case symbol
    case end
  }

  let kind: Kind
  /// As it was written.
  let text: String
  /// In characters from the expression's beginning.
  let offset: Int

  func isSymbol(_ text: String) -> Bool { kind == .symbol && self.text == text }

  /// As errors tell it.
  var shown: String { kind == .end ? "<EOF>" : text }
}
