import Synchronization

/// The characters of a script, or of a general category by its long name.
///
/// The standard library has the Unicode tables, but exposes them only through `Regex`. So this class matches one
/// character at a time against a `Regex`.
final class UnicodeProperty: @unchecked Sendable {
  /// The properties looked up so far, by lowercase name. Only a few hundred names are valid.
  private static let known = Mutex<[String: UnicodeProperty]>([:])
  private static let rememberedAnswers = 4_096

  /// Used under the lock of `answers`.
  private let regex: Regex<AnyRegexOutput>
  private let answers = Mutex<[Unicode.Scalar: Bool]>([:])

  private init(_ regex: Regex<AnyRegexOutput>) { self.regex = regex.matchingSemantics(.unicodeScalar) }

  /// Looks up a property, ignoring case, spaces, dashes and underscores. Nil if the name is neither a script nor a
  /// general category.
  static func named(_ text: String) -> UnicodeProperty? {
    let name = text.lowercased().filter { !" -_".contains($0) }
    guard name.allSatisfy({ $0.isASCII && $0.isLetter }) else { return nil }
    if let property = known.withLock({ $0[name] }) { return property }
    for kind in ["Script", "General_Category"] {
      guard let regex = try? Regex<AnyRegexOutput>("\\p{\(kind)=\(name)}") else { continue }
      let property = UnicodeProperty(regex)
      known.withLock { $0[name] = property }
      return property
    }
    return nil
  }

  func contains(_ scalar: Unicode.Scalar) -> Bool {
    answers.withLock { answers in
      if let answer = answers[scalar] { return answer }
      if answers.count >= Self.rememberedAnswers { answers.removeAll() }
      let answer = (try? regex.wholeMatch(in: String(scalar))) != nil
      answers[scalar] = answer
      return answer
    }
  }
}
