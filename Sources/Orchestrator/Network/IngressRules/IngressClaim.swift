import KubeAPI

/// A part of a host that an Ingress asks for: some of its paths, its default backend or its certificate.
///
/// How a path is read depends on the host's other Ingresses: one regular expression makes all paths ignore case, and
/// makes their dots match any character. Claims are compared in that widest reading.
public struct IngressClaim: Hashable, Sendable, CustomStringConvertible {
  /// The raw values are stored in `IngressOwners.record`.
  public enum Kind: String, Sendable {
    case exact
    /// The path and all paths below it.
    case prefix
    /// All paths that start with these characters.
    case start
    /// Any of the paths that start with these characters. A pattern may outrank a longer path.
    case pattern
    case defaultBackend = "default"
    case certificate = "tls"
  }

  /// A longer path counts as a pattern with this much of its start.
  private static let pathBytes: Int = 128

  /// Empty for all hosts.
  let host: String
  let kind: Kind
  /// ASCII in lower case, without spaces. Empty for the root.
  private(set) var path: String = ""

  /// A claim at the host's root.
  public init(_ kind: Kind, of host: String) { (self.kind, self.host) = (kind, host) }

  public init(_ rule: IngressView.Path, _ settings: IngressSettings) {
    host = rule.host
    let literal = rule.path.unicodeScalars.prefix(Self.pathBytes).prefix {
      $0.isASCII && ($0.properties.isAlphabetic || "0123456789/._~-@:,;=!&'".unicodeScalars.contains($0))
    }
    path = String(literal).lowercased()
    let rest = Array(rule.path.utf8.dropFirst(path.utf8.count))
    let segments = rule.path.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).dropFirst()
      .map { String(decoding: $0, as: UTF8.self).lowercased().replacing("%2e", with: ".") }
    if segments.dropLast().contains("") || segments.contains(".") || segments.contains("..") || Self.branches(rest) {
      (kind, path) = (.pattern, "")
    } else if rest.isEmpty {
      kind = settings.enablesPatterns(rule) ? .start : ["Exact": .exact, "Prefix": .prefix][rule.type] ?? .start
      if path.hasSuffix("/") { path.removeLast() }
    } else {
      // A quantifier makes the preceding character optional, also across flags or an empty quotation.
      let isOptional = ["?", "*", "{", "\\", "(?"].contains { rest.starts(with: $0.utf8) }
      let start = path.dropLast(isOptional && !rest.starts(with: "(?:".utf8) ? 1 : 0).prefix { $0 != "." }
      (kind, path) = (.pattern, start == "/" ? "" : String(start))
    }
  }

  /// Parses a `word`.
  init?(word: Substring, of host: String) {
    let name = word.prefix { $0 != "/" }
    guard let kind = Kind(rawValue: String(name)) else { return nil }
    (self.host, self.kind, path) = (host, kind, String(word[name.endIndex...]))
  }

  /// The claim without its host, such as `prefix/api`.
  var word: String { kind.rawValue + path }

  public var description: String {
    let name = host.isEmpty ? "*" : host
    return switch kind {
    case .certificate: "the certificate of \(name)"
    case .defaultBackend: "the default backend of \(name)"
    case .exact, .prefix, .start, .pattern: name + (path.isEmpty ? "/" : path) + (kind == .pattern ? "…" : "")
    }
  }

  /// The default backend for all hosts is meant for requests that no Ingress asks for, so it holds no paths.
  var hasPaths: Bool { kind != .certificate && !(kind == .defaultBackend && host.isEmpty) }

  /// Whether this claim would get requests that go to `held`, a claim on the same host. A shorter path gets none.
  func takes(from held: IngressClaim) -> Bool {
    self == held || held.covers(self) || kind == .pattern && covers(held)
  }

  /// Whether the path of `other` is among this claim's paths.
  func covers(_ other: IngressClaim) -> Bool {
    func match(_ left: UInt8, _ right: UInt8) -> Bool {
      left == right || left == UInt8(ascii: ".") || right == UInt8(ascii: ".")
    }
    guard hasPaths, other.hasPaths, other.path.utf8.starts(with: path.utf8, by: match) else { return false }
    guard let next = other.path.utf8.dropFirst(path.utf8.count).first else { return true }
    return kind != .exact && (kind != .prefix || match(next, UInt8(ascii: "/")))
  }

  /// Whether a regular expression may have a `|` outside all groups, after which any path can follow.
  private static func branches(_ source: [UInt8]) -> Bool {
    // After an escape or a character class, a parenthesis may be a literal.
    var (depth, isCertain) = (0, true)
    for byte in source {
      switch Unicode.Scalar(byte) {
      case "(": depth += 1
      case ")": depth -= 1
      case "\\", "[": isCertain = false
      case "|" where depth <= 0 || !isCertain: return true
      default: break
      }
    }
    return false
  }
}

extension IngressView {
  /// All that the Ingress asks for. `rule` is the path as written, for a claim that comes from one.
  func claims(_ settings: IngressSettings) -> [(claim: IngressClaim, rule: String?)] {
    var claims: [(claim: IngressClaim, rule: String?)] = []
    func add(_ kind: IngressClaim.Kind, _ hosts: [String]) {
      for host in hosts { claims.append((IngressClaim(kind, of: host), nil)) }
    }
    if settings.foreign.closesHosts { add(.pattern, hosts) }
    if !settings.isCanary {
      for path in paths {
        claims.append((IngressClaim(path, settings), "\(path.type) \(settings.enablesPatterns(path)) \(path.path)"))
      }
      if defaultBackend != nil { add(.defaultBackend, hosts + [""]) }
      // `app-root` takes the root. An Ingress for ingress-nginx changes how a host is read, even without a path there.
      let routed: Set<String> = settings.nginx.appRoot == nil ? Set(paths.map(\.host)) : []
      if settings.isForNginx { add(.exact, hosts.filter { !routed.contains($0) }) }
    }
    add(.certificate, certificates.flatMap(\.hosts))
    return claims
  }
}
