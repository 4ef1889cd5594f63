import HTTP1Client
import KubeAPI
import Primitives

/// `auth-url` and its companions: a service that is asked about each request.
public struct ExternalAuth: Sendable {
  /// The placeholder in `server.host` that stands for the request's host.
  public static let ownHost: String = "$host"
  /// Headers of one connection or body, in lower case. They never pass between a request and the service.
  public static let hopHeaders: Set<String> = [
    "host", "content-length", "transfer-encoding", "connection", "upgrade", "te",
  ]

  /// The parsed `auth-url`. `path` is the template compiled from its path.
  public let server: HTTPTarget
  public let path: NginxTemplate
  public let method: String
  /// Further headers for the service. A later one replaces an earlier one of its name.
  public private(set) var headers: [(name: String, value: NginxTemplate)] = []
  /// Copied from the service's response to the backend's request.
  public let responseHeaders: [String]
  /// Where a client is sent after a 401.
  public let signIn: NginxTemplate?
  public let alwaysSetsCookie: Bool

  init?(_ reader: inout AnnotationReader, hosts: [String]) {
    guard let url = reader.read("auth-url", { try Self.parse($0, hosts: hosts) }) else { return nil }
    (server, path) = url
    let methods = ["get", "head", "post", "put", "patch", "delete", "options", "trace"]
    method = reader.choice("auth-method", of: methods)?.uppercased() ?? "GET"
    responseHeaders = reader.names("auth-response-headers") ?? []
    alwaysSetsCookie = reader.flag("auth-always-set-cookie", closes: false) ?? false
    let parameter = reader.read("auth-signin-redirect-param") { $0 } ?? "rd"
    signIn = reader.read("auth-signin") { url in
      let query = url.drop { $0 != "?" }
      if query.dropFirst().split(separator: "&").contains(where: { $0.hasPrefix(parameter + "=") }) {
        return try NginxTemplate(url)
      }
      return try NginxTemplate(
        "\(url)\(query.isEmpty ? "?" : "&")\(parameter)=$scheme://$http_host$escaped_request_uri")
    }
    if let value = reader.template("auth-request-redirect") { headers.append(("X-Auth-Request-Redirect", value)) }
    headers += reader.read("auth-snippet") { try ForeignAnnotations.statements($0).map(Self.header) } ?? []
    if let name = responseHeaders.first(where: { Self.hopHeaders.contains($0.lowercased()) }) {
      reader.reject("auth-response-headers", "the header \(name) can't be copied to the backend request")
    }
  }

  /// Whether a node may call this address on behalf of an Ingress's author. The node's loopback and link-local
  /// addresses host services that trust any caller.
  public static func mayCall(_ address: IPAddress) -> Bool {
    !address.isLoopback && !address.isLinkLocal && address.number != 0
  }

  private static func parse(_ url: String, hosts: [String]) throws -> (HTTPTarget, NginxTemplate) {
    guard var server = HTTPTarget(url) else {
      throw InvalidValue("it must be an http:// or https:// URL without a user")
    }
    if ["$host", "${host}", "$http_host", "$best_http_host"].contains(server.host) {
      guard !hosts.isEmpty, !hosts.contains("") else {
        throw InvalidValue("with $host, every rule needs a host: otherwise the client would choose the service")
      }
      server.host = ownHost
    } else if server.host.contains("$") {
      throw InvalidValue("its host must be fixed, or $host alone")
    } else if server.host == "localhost" || IPAddress(server.host).map(mayCall) == false {
      throw InvalidValue("loopback and link-local addresses are not allowed")
    }
    return (server, try NginxTemplate(server.path))
  }

  private static func header(_ statement: String) throws -> (name: String, value: NginxTemplate) {
    let words = statement.split(separator: " ", maxSplits: 2).map(\.trimmed)
    guard words.count == 3, words[0] == "proxy_set_header", AnnotationReader.isName(words[1]), !words[2].contains("\\"),
      !hopHeaders.subtracting(["host"]).contains(words[1].lowercased())
    else { throw InvalidValue("only \"proxy_set_header NAME VALUE\" is supported, not \"\(statement)\"") }
    let isQuoted = ["\"", "'"].contains(words[2].first) && words[2].first == words[2].last
    return (words[1], try NginxTemplate(isQuoted ? String(words[2].dropFirst().dropLast()) : words[2]))
  }
}
