import CEL
import KubeAPI

/// An absolute URL, or an absolute path. Source: RFC 3986; what is refused is what Go's `url.ParseRequestURI` refuses.
struct URLDatum: HostDatum {
  static let name = "kubernetes.URL"
  static let errorPrefix = "URL parse error during conversion from string: "

  private(set) var scheme = ""
  /// With its port.
  private(set) var host = ""
  private(set) var path = ""
  private(set) var query = ""
  private let source: String

  init(_ text: String) throws(EvaluationError) {
    source = text
    func invalid(_ why: String) -> EvaluationError {
      EvaluationError("\(Self.errorPrefix)parse \(quoted(text)): \(why)")
    }
    if text.isEmpty { throw invalid("empty url") }
    if text.unicodeScalars.contains(where: { $0.value < 0x20 || $0.value == 0x7f }) {
      throw invalid("net/url: invalid control character in URL")
    }
    var rest = text[...]
    if let colon = text.firstIndex(of: ":"), Self.isScheme(text[..<colon]) {
      scheme = text[..<colon].lowercased()
      rest = text[text.index(after: colon)...]
    }
    if !rest.hasPrefix("/"), scheme.isEmpty, text != "*" { throw invalid("invalid URI for request") }
    rest = rest.prefix { $0 != "#" }
    if let mark = rest.firstIndex(of: "?") {
      query = String(rest[rest.index(after: mark)...])
      rest = rest[..<mark]
    }
    // `mailto:someone` has neither host nor path.
    if !scheme.isEmpty, !rest.hasPrefix("/") { return }
    if rest.hasPrefix("//"), !scheme.isEmpty {
      let authority = rest.dropFirst(2).prefix { $0 != "/" }
      rest = rest.dropFirst(2 + authority.count)
      host = String(authority.split(separator: "@", omittingEmptySubsequences: false).last ?? "")
      guard Self.isHost(host) else { throw invalid("invalid port or character in host name") }
    }
    guard PercentEncoding.decode(rest) != nil else { throw invalid("invalid URL escape") }
    path = String(rest)
  }

  private static func isScheme(_ text: Substring) -> Bool {
    text.first?.isLetter ?? false
      && text.utf8.allSatisfy {
        Character(Unicode.Scalar($0)).isLetter && $0 < 0x80 || (0x30...0x39).contains($0)
          || "+-.".utf8.contains($0)
      }
  }

  private static func isHost(_ text: String) -> Bool {
    var name = text[...]
    if text.hasPrefix("[") {
      guard let end = text.firstIndex(of: "]") else { return false }
      name = text[text.index(after: end)...]
      return name.isEmpty || name.hasPrefix(":") && name.dropFirst().allSatisfy(\.isNumber)
    }
    let parts = name.split(separator: ":", omittingEmptySubsequences: false)
    return parts.count <= 2 && !name.contains(" ")
      && (parts.count < 2 || parts[1].allSatisfy(\.isNumber))
  }

  func isEqual(to other: any HostDatum) -> Bool { (other as? URLDatum)?.source == source }

  var port: String {
    guard let colon = host.lastIndex(of: ":"), !host[colon...].contains("]") else { return "" }
    return String(host[host.index(after: colon)...])
  }

  /// Without port and brackets.
  var hostName: String {
    let name = port.isEmpty ? host[...] : host.dropLast(port.count + 1)
    return name.hasPrefix("[") ? String(name.dropFirst().dropLast()) : String(name)
  }

  /// What is an escape or may stand in a path stays as it is.
  var escapedPath: String { PercentEncoding.encode(path, keeping: "%/:@!$&'()*+,;=") }

  /// The values of each name, in the order in which the names come first.
  var parameters: [(name: String, values: [String])] {
    var found: [(name: String, values: [String])] = []
    for part in query.split(separator: "&") {
      let halves = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        .map { PercentEncoding.decode($0, plusIsBlank: true) }
      guard let name = halves[0], let value = halves.count > 1 ? halves[1] : "" else { continue }
      if let place = found.firstIndex(where: { $0.name == name }) {
        found[place].values.append(value)
      } else {
        found.append((name, [value]))
      }
    }
    return found
  }
}

extension FunctionTable {
  /// Source: Kubernetes, "Kubernetes URL library".
  static let urls: [Function] = {
    let type = DataType.host(URLDatum.name)
    func part(_ name: String, _ read: @escaping @Sendable (URLDatum) -> String) -> Function {
      Function(name, of: type, gives: .string) { (arguments, _) throws(EvaluationError) in
        .string(read(try arguments.host(0)))
      }
    }
    return [
      Function("url", .string, gives: type, cost: .reading(1)) {
        (arguments, _) throws(EvaluationError) in
        .host(try URLDatum(arguments.text(0)))
      },
      Function("isURL", .string, gives: .bool, cost: .reading(1)) { arguments, _ in
        .bool((try? URLDatum(arguments.text(0))) != nil)
      },
      part("getScheme") { $0.scheme }, part("getHost") { $0.host }, part("getPort") { $0.port },
      part("getHostname") { $0.hostName }, part("getEscapedPath") { $0.escapedPath },
      Function("getQuery", of: type, gives: .map(.string, .strings)) {
        (arguments, _) throws(EvaluationError) in
        let url: URLDatum = try arguments.host(0)
        return .map(TextMap(values: url.parameters.reduce(into: [:]) { $0[$1.name] = .strings($1.values) }))
      },
    ]
  }()
}
