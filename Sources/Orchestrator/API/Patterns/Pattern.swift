import Synchronization

/// A regular expression, matched in time that grows with the text and no faster.
///
/// # The problem
///
/// Rules match patterns that somebody wrote against texts that somebody else sends. An engine that tries one way after
/// the other, as most do, needs years for `(a+)+$` and thirty letters; a server must not.
///
/// # The design
///
/// The expression becomes a small program, whose steps read a character, or go on in two ways. All ways are followed at
/// once, character by character, those that the expression prefers first; no step is ever twice on the list. So the
/// time is the product of the lengths of text and program. That leaves no room for what isn't regular: references to
/// earlier groups, and looking ahead. Source: R. Cox, "Regular Expression Matching: the Virtual Machine Approach";
/// syntax and meaning are those of RE2, which Kubernetes has.
public struct Pattern: Sendable {
  /// - Throws: what is no such expression.
  public init(_ source: String) throws(PatternError) {
    var parser = PatternParser(source)
    steps = try PatternProgram.compile(try parser.parse())
  }

  let steps: [PatternProgram.Step]

  /// Whether a part of the text matches.
  public func isMatch(in text: String) -> Bool {
    var matcher = PatternMatcher(steps, Array(text.unicodeScalars))
    return matcher.match(from: 0, isAnyEnough: true) != nil
  }

  /// The parts that match, from left to right; they don't overlap.
  public func matches(in text: String, limit: Int = .max) -> [String] {
    let scalars = Array(text.unicodeScalars)
    var matcher = PatternMatcher(steps, scalars)
    var found: [String] = []
    var start = 0
    var last = -1
    while found.count < limit, start <= scalars.count, let match = matcher.match(from: start) {
      // Nothing, right behind a match, is a part of that one.
      if !match.isEmpty || match.lowerBound != last { found.append(String(String.UnicodeScalarView(scalars[match]))) }
      last = match.upperBound
      start = match.isEmpty ? match.upperBound + 1 : match.upperBound
    }
    return found
  }

  // MARK: Known patterns

  private static let known = Mutex<[String: Pattern]>([:])
  /// How many patterns are remembered. Few are used at all; who makes new ones all the time pays for them.
  private static let knownLimit = 256
  /// How many steps they may have together.
  private static let knownSteps = 1_000_000

  /// The same as a new one, without reading the expression each time.
  public static func cached(_ source: String) throws(PatternError) -> Pattern {
    if let pattern = known.withLock({ $0[source] }) { return pattern }
    let pattern = try Pattern(source)
    known.withLock { known in
      let steps = known.values.reduce(pattern.steps.count) { $0 + $1.steps.count }
      if known.count >= knownLimit || steps > knownSteps { known.removeAll() }
      known[source] = pattern
    }
    return pattern
  }
}

/// Why a text is no regular expression, in the words of Go's package regexp.
public struct PatternError: Error, Equatable, Sendable {
  public let message: String

  init(_ problem: String, _ part: some StringProtocol) { message = "\(problem): `\(part)`" }
}
