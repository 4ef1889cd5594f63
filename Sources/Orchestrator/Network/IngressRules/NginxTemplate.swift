/// A text with nginx's variables, such as `https://$host/start?rd=$escaped_request_uri` or `/$2`.
public struct NginxTemplate: Sendable {
  public enum Part: Sendable, Equatable {
    case text(String)
    /// `$1` to `$9`, counted from 0.
    case group(Int)
    /// `$http_user_agent` is `user-agent`.
    case header(String)
    case scheme, host, method, client, target, escapedTarget, path, query, queryMark
  }

  private static let variables: [Substring: Part] = [
    "scheme": .scheme, "pass_access_scheme": .scheme, "host": .host, "best_http_host": .header("host"),
    "request_method": .method, "remote_addr": .client, "request_uri": .target, "escaped_request_uri": .escapedTarget,
    "uri": .path, "args": .query, "query_string": .query, "is_args": .queryMark,
  ]

  public let source: String
  public private(set) var parts: [Part] = []

  init(_ source: String) throws(InvalidValue) {
    guard source.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) else { throw InvalidValue("it has a control character") }
    self.source = source
    let pieces = source.split(separator: "$", omittingEmptySubsequences: false)
    // Each variable may be as long as a request's head.
    guard pieces.count <= 17, source.utf8.count <= 4_096 else {
      throw InvalidValue("it has more than 16 variables or 4096 bytes")
    }
    parts = [.text(String(pieces[0]))]
    for piece in pieces.dropFirst() {
      let isBraced = piece.first == "{" && piece.contains("}")
      var name = isBraced ? piece.dropFirst().prefix { $0 != "}" } : piece.prefix { $0.isWord }
      if !isBraced, name.first?.isNumber == true { name = name.prefix(1) }
      if let number = Int(name), (1...9).contains(number) {
        parts.append(.group(number - 1))
      } else if name.hasPrefix("http_") {
        parts.append(.header(String(name.dropFirst(5).map { $0 == "_" ? "-" : $0 }).lowercased()))
      } else {
        guard let known = Self.variables[name] else { throw InvalidValue("the variable $\(name) is not supported") }
        parts.append(known)
      }
      parts.append(.text(String(piece[name.endIndex...].dropFirst(isBraced ? 1 : 0))))
    }
  }

  /// Whether it begins with a scheme.
  public var isURL: Bool { ["http://", "https://", "$scheme://"].contains { source.hasPrefix($0) } }
}

extension Character {
  var isWord: Bool { isASCII && (isLetter || isNumber) || self == "_" }
}
