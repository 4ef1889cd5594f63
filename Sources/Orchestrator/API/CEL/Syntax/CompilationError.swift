/// What is wrong with an expression, in cel-go's words, which `kubectl apply` shows.
public struct CompilationError: Error, Sendable, Equatable {
  public struct Issue: Error, Sendable, Equatable {
    /// In characters from the expression's beginning.
    let offset: Int
    public let message: String
    public var isSyntaxError: Bool = false
  }

  /// In the order of the text.
  public let issues: [Issue]
  private let source: String

  init(_ issues: [Issue], in source: String) {
    self.issues = issues.enumerated().sorted {
      ($0.element.offset, $0.offset) < ($1.element.offset, $1.offset)
    }
    .map(\.element)
    self.source = source
  }
}

extension CompilationError: CustomStringConvertible {
  /// No issue is added to a text of this length: each repeats its line, and a line can have 50,000 of them.
  private static let descriptionBytes: Int = 8 << 10

  /// Each issue with its line, and a mark below the place:
  ///
  ///     ERROR: <input>:1:5: undefined field 'foo'
  ///      | self.foo
  ///      | ....^
  public var description: String {
    let lines = source.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false)
    var text = ""
    for issue in issues where text.utf8.count < Self.descriptionBytes {
      var column = issue.offset
      var line = 0
      while line < lines.count - 1, column > lines[line].count {
        column -= lines[line].count + 1
        line += 1
      }
      if !text.isEmpty { text += "\n" }
      text +=
        "ERROR: <input>:\(line + 1):\(column + 1): \(issue.message)\n | \(String(lines[line]))\n | "
        + String(repeating: ".", count: column) + "^"
    }
    return text
  }
}
