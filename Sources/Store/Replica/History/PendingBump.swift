import Persistence
import Primitives

/// Says that a new history has yet to skip the revisions of earlier ones. The member serves no client until it has.
public enum PendingBump: Sendable, Equatable {
  /// The member has begun the history alone. It bumps its own files before it starts.
  case alone
  /// The founders were restored at `revision`, and bump through their log. An earlier history has reached `used`.
  case founders(revision: Int64, used: Int64)

  /// The line in the member's file.
  var text: String {
    guard case .founders(let revision, let used) = self else { return "alone\n" }
    return "founders \(revision) \(used)\n"
  }

  /// Any other text counts as `alone`, so that no damage keeps a lone member from bumping.
  init(text: String) {
    let numbers: [Int64] = text.split(whereSeparator: \.isWhitespace).compactMap { Int64($0) }
    self = numbers.count == 2 ? .founders(revision: numbers[0], used: numbers[1]) : .alone
  }
}
