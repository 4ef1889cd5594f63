import KubeAPI

/// The name of a signer of certificates, `DOMAIN/PATH`, and the rules that follow from it.
package struct SignerName {
  private enum Limits {
    /// A domain, a slash, and a path of the form `NAMESPACE.NAME`.
    static let bytes: Int = 2 * Names.subdomainLength + Names.labelLength + 2
    static let shortestSeconds: Int64 = 3_600
    static let longestSeconds: Int64 = 91 * 86_400
    static let longestSecondsOfKubernetes: Int64 = 86_400
  }

  private let text: String

  package init(_ name: Value) { text = name.string ?? "" }

  /// The signer that the name of a ClusterTrustBundle begins with; empty if the name has no colon.
  init(ofBundle name: String) { text = Self.parts(of: name, at: ":").dropLast().joined(separator: "/") }

  /// The values that `maxExpirationSeconds` may have for this signer.
  package var lifetimes: ClosedRange<Int64> {
    let isReserved: Bool = ("." + Self.parts(of: text, at: "/")[0]).hasSuffix(".kubernetes.io")
    return Limits.shortestSeconds...(isReserved ? Limits.longestSecondsOfKubernetes : Limits.longestSeconds)
  }

  package func problems(_ path: FieldPath) -> [FieldError] {
    if text.isEmpty { return [.required(path)] }
    let halves: [String] = Self.parts(of: text, at: "/")
    guard halves.count == 2 else {
      let why: String = "must be a fully qualified domain and path of the form 'example.com/signer-name'"
      return [.invalid(path, Value(text), why)]
    }
    /// Only the first bad label is reported, because further ones would repeat the rule.
    func labelProblems(of half: String, _ rule: (String) -> [String]) -> [FieldError] {
      guard let label: String = Self.parts(of: half, at: ".").first(where: { !rule($0).isEmpty }) else { return [] }
      return rule(label).map { .invalid(path, Value(half), "validating label \(quoted(label)): \($0)") }
    }
    var errors: [FieldError] = []
    if halves[0].utf8.count > Names.subdomainLength { errors.append(.tooLong(path, limit: Names.subdomainLength)) }
    errors += labelProblems(of: halves[0], TextRule.label)
    if !halves[0].contains(".") {
      errors.append(.invalid(path, Value(halves[0]), "should be a domain with at least two segments separated by dots"))
    }
    errors += labelProblems(of: halves[1], TextRule.subdomain)
    if text.utf8.count > Limits.bytes { errors.append(.tooLong(path, limit: Limits.bytes)) }
    return errors
  }

  /// A bundle's name begins with its signer's, so that nobody can take a name without the right to attest for it.
  package func bundleNameProblems(_ name: String, isPrefix: Bool = false) -> [String] {
    if text.isEmpty {
      return name.contains(":")
        ? ["ClusterTrustBundle without signer name must not have \":\" in its name"]
        : Names.subdomainProblems(name, isPrefix: isPrefix)
    }
    let prefix: String = withColons + ":"
    return name.hasPrefix(prefix)
      ? Names.subdomainProblems(String(name.dropFirst(prefix.count)), isPrefix: isPrefix)
      : ["ClusterTrustBundle for signerName \(text) must be named with prefix \(prefix)"]
  }

  /// The form for object names and RBAC resources, which can't contain a slash.
  package var withColons: String { Self.parts(of: text, at: "/").joined(separator: ":") }

  private static func parts(of text: String, at separator: Character) -> [String] {
    text.split(separator: separator, omittingEmptySubsequences: false).map(String.init)
  }
}
