import Testing

@testable import CEL
@testable import Patterns

@Suite("Patterns") struct PatternTests {
  /// A pattern, a text, and the parts that match.
  static let matches: [(pattern: String, text: String, parts: [String])] = [
    ("a", "banana", ["a", "a", "a"]),
    ("an*", "banana", ["an", "an", "a"]),
    ("(an)+", "banana", ["anan"]),
    ("a|an|ana", "banana", ["a", "a", "a"]),
    ("ana|an|a", "banana", ["ana", "a"]),
    ("a+?", "aaa", ["a", "a", "a"]),
    ("a{2}", "aaaaa", ["aa", "aa"]),
    ("a{2,3}", "aaaaa", ["aaa", "aa"]),
    ("a{2,}?", "aaaaa", ["aa", "aa"]),
    ("a{,2}", "a{,2}", ["a{,2}"]),
    ("x*", "ab", ["", "", ""]),
    ("[a-c]+", "abcd cab", ["abc", "cab"]),
    ("[^a-c ]+", "abcd cab", ["d"]),
    ("[]a]+", "a]b", ["a]"]),
    ("[a\\-z]+", "a-b-z", ["a-", "-z"]),
    ("[[:digit:][:^ascii:]]+", "1é a", ["1é"]),
    ("\\d+\\.\\d", "v1.25 1.3", ["1.2", "1.3"]),
    ("\\bfoo\\b", "foo food foo", ["foo", "foo"]),
    ("\\pL+", "Größe 5", ["Größe"]),
    ("\\p{Lu}", "aBc", ["B"]),
    ("(?i)straSSe", "Strasse", ["Strasse"]),
    ("(?i:A)b", "ab aB", ["ab"]),
    ("^a$", "a\na", []),
    ("(?m)^a$", "a\na", ["a", "a"]),
    ("a.b", "a\nb", []),
    ("(?s)a.b", "a\nb", ["a\nb"]),
    ("\\Qa.b\\E", "a.b axb", ["a.b"]),
    ("(?P<year>\\d{4})", "in 2024", ["2024"]),
    ("\\x41\\x{1F600}", "A😀", ["A😀"]),
    ("", "", [""]),
    ("\\p{Greek}+", "aβγ", ["βγ"]),
    ("[\\p{Han}\\P{Letter}]+", "a漢1b", ["漢1"]),
    ("(?i)\\p{Lu}", "a1", ["a"]),
    ("\\Qa.\\E+", "a..a.", ["a..", "a."]),
    ("a{01}", "a a{01}", ["a{01}"]),
    ("[\\w\\_\\x{D800}-\\x{DFFF}]+", "a_ b", ["a_", "b"]),
  ]

  @Test("match as RE2 does", arguments: matches.indices) func match(index: Int) throws {
    let (source, text, parts) = Self.matches[index]
    let pattern = try Pattern(source)
    #expect(pattern.matches(in: text) == parts, "\(source) in \(text)")
    #expect(pattern.isMatch(in: text) == !parts.isEmpty)
  }

  static let errors = [
    "(": "missing closing ): `(`", "a)": "unexpected ): `a)`", "[a": "missing closing ]: `[a`",
    "*a": "missing argument to repetition operator: `*`",
    "a**": "invalid nested repetition operator: `**`",
    "a{1001}": "invalid repeat count: `{1001}`", "[b-a]": "invalid character class range: `b-a`",
    "\\8": "invalid escape sequence: `\\8`", "a\\": "trailing backslash at end of expression: ``",
    "(?=a)": "invalid or unsupported Perl syntax: `(?=`",
    "(?<!a)b>": "invalid named capture: `(?<!a)b>`", "(?i-)": "invalid or unsupported Perl syntax: `(?i-)`",
    "{2}": "missing argument to repetition operator: `{2}`", "\\x4": "invalid escape sequence: `\\x4`",
    "\\p{Elvish}": "invalid character class range: `\\p{Elvish}`",
  ]

  @Test("say what is wrong with them", arguments: errors.keys.sorted()) func error(source: String) {
    let error = #expect(throws: PatternError.self) { try Pattern(source) }
    #expect(error?.message == Self.errors[source])
  }

  /// An engine that tries one way after the other doesn't live to see the end of these.
  @Test("take no longer for being hostile", .timeLimit(.minutes(60)))
  func time() throws {
    let text = String(repeating: "a", count: 10_000) + "!"
    for source in ["^(a+)+$", "^(a|a)*$", "^(a|aa)+$", "(.*)*b", "((a*)*)*b"] {
      #expect(try !Pattern(source).isMatch(in: text))
    }
    #expect(throws: PatternError.self) { try Pattern("((a{100}){100}){100}") }
    #expect(throws: PatternError.self) { try Pattern(String(repeating: "(", count: 10_000)) }
    #expect(throws: PatternError.self) { try Pattern("a" + String(repeating: "*(?i)", count: 10_000)) }
    // What matches nothing takes no step, and would be gone through a billion times.
    #expect(throws: PatternError.self) { try Pattern("(((((){1000}){1000}){1000}){1000}){1000}") }
  }
}
