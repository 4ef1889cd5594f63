import CEL
import KubeAPI

/// A version as `1.2.3-rc.1+build`. Source: Semantic Versioning 2.0.0; the texts of errors are Kubernetes'.
struct VersionDatum: HostDatum {
  static let name = "kubernetes.Semver"
  static let parts = ["major", "minor", "patch"]

  /// One for each of `parts`.
  private(set) var numbers: [UInt64] = []
  private var prerelease: [Substring] = []

  /// - Parameter isLenient: accepts a leading `v`, leading zeros and missing numbers.
  init(_ source: String, isLenient: Bool) throws(EvaluationError) {
    let text = isLenient ? try Self.normalized(source) : source
    if text.isEmpty { throw EvaluationError("Version string empty") }
    var texts = text.split(separator: ".", maxSplits: 2, omittingEmptySubsequences: false)
    guard texts.count == 3 else { throw EvaluationError("No Major.Minor.Patch elements found") }
    let build = Self.cut(&texts[2], at: "+")
    prerelease = Self.cut(&texts[2], at: "-")
    for (part, digits) in zip(Self.parts, texts) {
      guard Self.isNumber(digits) else {
        throw EvaluationError("Invalid character(s) found in \(part) number \(quoted(String(digits)))")
      }
      numbers.append(try Self.number(digits, "\(part.prefix(1).uppercased())\(part.dropFirst()) number"))
    }
    for word in prerelease {
      try Self.check(word, "Prerelease")
      if Self.isNumber(word) { _ = try Self.number(word, "Numeric PreRelease version") }
    }
    for word in build { try Self.check(word, "Build meta data") }
  }

  private static func normalized(_ text: String) throws(EvaluationError) -> String {
    var texts: [Substring] = text.dropFirst(text.hasPrefix("v") ? 1 : 0)
      .split(separator: ".", maxSplits: 2, omittingEmptySubsequences: false)
    for index in texts.indices where texts[index].count > 1 {
      let rest = texts[index].drop { $0 == "0" }
      texts[index] = rest.first?.isNumber == true ? rest : "0" + rest
    }
    if texts.count < 3, texts.last?.contains(where: "+-".contains) == true {
      throw EvaluationError("short version cannot contain PreRelease/Build meta data")
    }
    while texts.count < 3 { texts.append("0") }
    return texts.joined(separator: ".")
  }

  /// Removes `sign` and the text after it, and returns that text's dot-separated identifiers.
  private static func cut(_ text: inout Substring, at sign: Character) -> [Substring] {
    guard let place = text.firstIndex(of: sign) else { return [] }
    let words = text[place...].dropFirst().split(separator: ".", omittingEmptySubsequences: false)
    text = text[..<place]
    return words
  }

  private static func isNumber(_ text: Substring) -> Bool { text.allSatisfy { $0.isASCII && $0.isNumber } }

  private static func number(_ digits: Substring, _ noun: String) throws(EvaluationError) -> UInt64 {
    let shown = quoted(String(digits))
    if digits.count > 1, digits.first == "0" {
      throw EvaluationError("\(noun) must not contain leading zeroes \(shown)")
    }
    guard let number = UInt64(digits) else {
      throw EvaluationError(
        "strconv.ParseUint: parsing \(shown): \(digits.isEmpty ? "invalid syntax" : "value out of range")")
    }
    return number
  }

  private static func check(_ word: Substring, _ noun: String) throws(EvaluationError) {
    if word.isEmpty { throw EvaluationError("\(noun) is empty") }
    guard word.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") }) else {
      throw EvaluationError("Invalid character(s) found in \(noun.lowercased()) \(quoted(String(word)))")
    }
  }

  /// A prerelease precedes its release, and its numeric identifiers precede the others. Build metadata is ignored.
  func precedes(_ other: VersionDatum) -> Bool {
    if numbers != other.numbers { return numbers.lexicographicallyPrecedes(other.numbers) }
    if prerelease.isEmpty || other.prerelease.isEmpty { return !prerelease.isEmpty }
    return prerelease.lexicographicallyPrecedes(other.prerelease) { a, b in
      guard Self.isNumber(a) == Self.isNumber(b) else { return Self.isNumber(a) }
      return Self.isNumber(a) && a.count != b.count ? a.count < b.count : a < b
    }
  }

  func isEqual(to other: any HostDatum) -> Bool {
    (other as? VersionDatum).map { $0.numbers == numbers && $0.prerelease == prerelease } ?? false
  }
}

extension FunctionTable {
  /// Source: Kubernetes, "Kubernetes semver library".
  static let semanticVersions: [Function] = {
    let type = DataType.host(VersionDatum.name)
    let make: Function.Body = { (arguments, _) throws(EvaluationError) in
      .host(try VersionDatum(arguments.text(0), isLenient: arguments.all.last?.bool == true))
    }
    let isOne: Function.Body = { (arguments, meter) throws(EvaluationError) in
      .bool((try? make(arguments, &meter)) != nil)
    }
    func compare(_ name: String, gives result: DataType, _ answer: @escaping @Sendable (Int64) -> Datum) -> Function {
      Function(name, of: type, type, gives: result) { (arguments, _) throws(EvaluationError) in
        let (a, b): (VersionDatum, VersionDatum) = (try arguments.host(0), try arguments.host(1))
        return answer(a.precedes(b) ? -1 : b.precedes(a) ? 1 : 0)
      }
    }
    var functions: [Function] = [
      Function("semver", .string, gives: type, cost: .reading(1), make),
      Function("semver", .string, .bool, gives: type, cost: .reading(1), make),
      Function("isSemver", .string, gives: .bool, cost: .reading(1), isOne),
      Function("isSemver", .string, .bool, gives: .bool, cost: .reading(1), isOne),
      compare("isGreaterThan", gives: .bool) { .bool($0 > 0) },
      compare("isLessThan", gives: .bool) { .bool($0 < 0) },
      compare("compareTo", gives: .int) { .int($0) },
    ]
    for (index, name) in VersionDatum.parts.enumerated() {
      functions.append(
        Function(name, of: type, gives: .int) { (arguments, _) throws(EvaluationError) in
          .int(Int64(truncatingIfNeeded: try arguments.host(0, VersionDatum.self).numbers[index]))
        })
    }
    return functions
  }()
}
