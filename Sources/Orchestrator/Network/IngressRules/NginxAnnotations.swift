import KubeAPI
import Primitives

/// The annotations of ingress-nginx that Martlet honours. Source: ingress-nginx, "Annotations".
public struct NginxAnnotations: Sendable {
  /// Whether HTTP requests are redirected to HTTPS; nil if the controller's default applies.
  public let redirectsToHTTPS: Bool?
  /// Whether HTTP requests are redirected to HTTPS even for a host without a certificate.
  public let forcesHTTPS: Bool
  /// The answer to every request.
  public let redirect: (status: Int, url: NginxTemplate)?
  public let isCanary: Bool
  /// Request headers that a configuration snippet would replace. Snippets aren't run, so the client's values for these
  /// headers must not reach the backend.
  public private(set) var replacedHeaders: [String] = []
  /// The allow list of client addresses; nil allows all clients.
  public let allowed: [CIDR]?
  public let denied: [CIDR]
  /// Whether ingress-nginx compared these lists with the address in `X-Forwarded-For`.
  public let expectsProxy: Bool
  public let passwords: PasswordSecret?
  public private(set) var realm: String = ""
  public let externalAuth: ExternalAuth?
  /// One of the allow list, the password and the external service is enough.
  public let isAnyEnough: Bool
  public let cors: CORSRules?
  public let usesRegex: Bool
  public let rewrite: NginxTemplate?
  public let forwardedPrefix: NginxTemplate?
  public let appRoot: String?
  public private(set) var bodyBytes: Int64?
  public let connectSeconds: Int?
  public let sendSeconds: Int?
  public let readSeconds: Int?
  public private(set) var attempts: Int?
  /// In lower case.
  public let backendProtocol: String?
  public let rateLimits: RateLimits?
  /// The value of the response header `Strict-Transport-Security`.
  public let hsts: String?
  public let needsTLS13: Bool
  let reader: AnnotationReader

  public init(_ ingress: IngressView) {
    var reader = AnnotationReader(ingress.annotations)
    forcesHTTPS = reader.flag("force-ssl-redirect") ?? false
    // Redirects always keep the slash.
    if reader.peek("preserve-trailing-slash") == "true" { _ = reader.flag("preserve-trailing-slash") }
    allowed = reader.read("allowlist-source-range", Self.ranges) ?? reader.read("whitelist-source-range", Self.ranges)
    if reader.peek("allowlist-source-range") == reader.peek("whitelist-source-range") {
      _ = reader.read("whitelist-source-range") { $0 }
    }
    if allowed != nil { reader.supersede("whitelist-source-range") }
    denied = (reader.read("denylist-source-range", Self.ranges) ?? []) + (reader.read("block-cidrs", Self.ranges) ?? [])
    expectsProxy = reader.flag("use-forwarded-headers") ?? false
    // An empty list usually comes from a template whose value is missing.
    for name in (allowed == nil ? ["allowlist", "whitelist"] : []) + ["denylist"]
    where reader.isBlank(name + "-source-range") {
      reader.reject(name + "-source-range", Self.emptyList)
    }
    let permanent = Self.redirect("permanent-redirect", status: 301, &reader)
    redirect = Self.redirect("temporal-redirect", status: 302, &reader) ?? permanent
    passwords = PasswordSecret(&reader, namespace: ingress.namespace)
    if passwords != nil { realm = reader.read("auth-realm") { $0.filter { !"\"\\".contains($0) && $0 >= " " } } ?? "" }
    externalAuth = ExternalAuth(&reader, hosts: ingress.hosts)
    if externalAuth != nil || reader.peek("enable-global-auth") == "false" { reader.supersede("global-auth-url") }
    isAnyEnough = reader.choice("satisfy", of: ["all", "any"], closes: false) == "any"
    cors = CORSRules(&reader)
    usesRegex = reader.flag("use-regex") ?? false
    rewrite = reader.template("rewrite-target")
    forwardedPrefix = reader.template("x-forwarded-prefix")
    appRoot = reader.read("app-root", closes: false) { text in
      guard text.hasPrefix("/"), text != "/" else { throw InvalidValue("it must be a path below /") }
      return text
    }
    if reader.peek("proxy-body-size") != nil {
      let size = reader.read("proxy-body-size", closes: false, Self.size) ?? 1 << 20
      bodyBytes = size == 0 ? nil : size
    }
    connectSeconds = reader.number("proxy-connect-timeout", from: 1).map { min($0, 75) }
    sendSeconds = reader.number("proxy-send-timeout", from: 1)
    readSeconds = reader.number("proxy-read-timeout", from: 1)
    attempts = reader.number("proxy-next-upstream-tries", from: 0).map { $0 == 0 ? 32 : min($0, 32) }
    if reader.peek("proxy-next-upstream") == "off" { attempts = reader.read("proxy-next-upstream") { _ in 1 } }
    // ingress-nginx redirects by default. An Ingress that has none of the annotations above may rely on plain HTTP.
    redirectsToHTTPS = reader.flag("ssl-redirect") ?? (reader.readKeys.isEmpty ? nil : true)
    backendProtocol = reader.choice("backend-protocol", of: ["http", "https", "grpc", "grpcs"], closes: false)
    rateLimits = RateLimits(&reader)
    // Only the ConfigMap has the next two settings. ingress-nginx ignores annotations of these names.
    func inherited(_ name: String) -> String? {
      guard ingress.annotations.has(NginxConfigMap.prefix + name) else { return nil }
      return reader.read(name, closes: false) { text in
        if text.utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) { return text }
        throw InvalidValue("it has a character that isn't printable ASCII")
      }
    }
    hsts = inherited("strict-transport-security")
    needsTLS13 = inherited("ssl-protocols") == "TLSv1.3"
    if reader.peek("auth-secret") ?? reader.peek("auth-url") != nil, let snippet = reader.peek("configuration-snippet"),
      ForeignAnnotations.statements(snippet).contains(where: { $0.hasPrefix("proxy_set_header") })
    {
      reader.reject("configuration-snippet", "snippets aren't run, so clients could forge this snippet's headers")
    }
    replacedHeaders = ForeignAnnotations.statements(reader.peek("configuration-snippet") ?? "")
      .compactMap(Self.replacedHeader)
    isCanary = reader.flag("canary", closes: false) ?? false
    self.reader = reader
  }

  /// Whether the Ingress has any access control.
  public var isProtected: Bool { allowed != nil || !denied.isEmpty || passwords != nil || externalAuth != nil }

  /// An address or a CIDR.
  public static func range(_ text: String) -> CIDR? { CIDR(text) ?? IPAddress(text).map(CIDR.init(host:)) }

  private static let emptyList: String = "it lists no address"

  private static func redirect(
    _ name: String, status: Int, _ reader: inout AnnotationReader
  ) -> (status: Int, url: NginxTemplate)? {
    guard let url = reader.template(name) else { return nil }
    if !url.isURL, !url.source.hasPrefix("/") { reader.reject(name, "it must be an http(s) URL or a path") }
    let code = reader.choice(name + "-code", of: ["301", "302", "303", "307", "308"], closes: false)
    return (code.flatMap { Int($0) } ?? status, url)
  }

  /// The header that a `proxy_set_header` statement replaces. Nil if the proxy writes that header itself, or if the
  /// statement only forwards the client's value.
  private static func replacedHeader(_ statement: String) -> String? {
    let words = statement.lowercased().split { " \"'".contains($0) }.map(String.init)
    guard words.count >= 2, words[0] == "proxy_set_header", case let name = words[1],
      !ExternalAuth.hopHeaders.contains(name), !name.hasPrefix("x-forwarded-"), name != "x-real-ip",
      !words.contains("$http_" + String(name.map { $0 == "-" ? "_" : $0 }))
    else { return nil }
    return name
  }

  static func ranges(_ text: String) throws -> [CIDR] {
    if AnnotationReader.items(text).isEmpty { throw InvalidValue(emptyList) }
    return try AnnotationReader.items(text).map { item in
      guard let range = range(item) else { throw InvalidValue("\"\(item)\" is not an IP address or a CIDR") }
      return range
    }
  }

  private static func size(_ text: String) throws -> Int64 {
    let shift = ["k": 10, "m": 20, "g": 30][text.suffix(1).lowercased()] ?? 0
    guard let number = Int64(text.dropLast(shift == 0 ? 0 : 1)), (0...Int64.max >> shift).contains(number) else {
      throw InvalidValue("\"\(text)\" is not a size such as 512k, 8m or 1g; using the default, 1m")
    }
    return number << shift
  }
}
