import KubeAPI

/// Sorts an object's annotations for other ingress controllers by what happens if Martlet ignores them.
///
/// A **protection** decides who gets in: authentication, address lists, firewalls, private listeners, and whatever
/// refers to configuration that may hold these (middlewares, plug-ins, snippets). Serving without it would let
/// strangers in, so the routes answer 503 until the annotation `martlet.io/ignore-annotations` lists it. All other
/// annotations are **ignored**, with a warning.
///
/// Controllers add annotations with every release, so a protection is known by the words in its name, and only the
/// rest by a table: `haproxy.org/allow-list` and `ingress.pomerium.io/allowed_domains` both have a word for "allow".
public struct ForeignAnnotations: Sendable {
  /// The annotation that waives other annotations. Its value is a comma-separated list of their keys, or `*`.
  public static let waiver: String = "martlet.io/ignore-annotations"

  /// The keys of the protections that aren't waived, sorted.
  public private(set) var protections: [String] = []
  /// The keys of the ignored annotations that aren't waived, sorted.
  public private(set) var ignored: [String] = []
  /// Whether the other controller would apply a protection to the paths that other Ingresses have on the same hosts.
  public private(set) var closesHosts: Bool = false

  /// - Parameter honoured: the keys that `NginxAnnotations` and `HTTPSDemand` have read.
  public init(_ annotations: Value, except honoured: Set<String> = []) {
    let waived = Self.list(annotations[Self.waiver].string ?? "")
    if waived.contains("*") { return }
    for member in annotations.members where !honoured.contains(member.key) {
      let parts = member.key.split(separator: "/", maxSplits: 1).map(String.init)
      guard parts.count == 2, !waived.contains(member.key), Self.isForController(member.key) else { continue }
      let name = parts[1].lowercased()
      if Self.protects(name, member.value.string ?? "") {
        protections.append(member.key)
        closesHosts = closesHosts || Self.hostWide.contains { name.hasPrefix($0) }
      } else {
        ignored.append(member.key)
      }
    }
    // With nginx.org's mergeable Ingresses, the other Ingresses of a host inherit from the `master` Ingress.
    if !protections.isEmpty, annotations["nginx.org/mergeable-ingress-type"] == "master" { closesHosts = true }
    protections.sort()
    ignored.sort()
  }

  /// Nil if the annotations ask for no protection.
  public var problem: IngressProblem? {
    protections.isEmpty ? nil : .missingProtection(protections, closesHosts: closesHosts)
  }

  /// Whether an annotation is meant for an ingress controller.
  static func isForController(_ key: String) -> Bool {
    let domain: Substring = key.prefix { $0 != "/" }
    return controllers.contains { domain == $0 || domain.hasSuffix("." + $0) }
      || key.hasPrefix(NginxConfigMap.prefix) || otherKeys.contains { key.hasPrefix($0) }
  }

  /// Domains whose annotations, and those of their subdomains, are for an ingress controller. The first covers
  /// ingress-nginx, Traefik, AWS's ALB, Azure's Application Gateway and several others.
  private static let controllers: [String] = [
    "ingress.kubernetes.io", "nginx.org", "nginx.com", "f5.com", "haproxy.org", "haproxy.com",
    "haproxy-ingress.github.io", "konghq.com", "projectcontour.io", "contour.heptio.com", "apisix.apache.org",
    "ingress.pomerium.io", "ingress.citrix.com", "ingress.bluemix.net", "ingress.appscode.com", "ingress.cilium.io",
    "higress.io", "k8s.ngrok.com",
  ]

  /// Key prefixes of Skipper's and GKE's annotations, whose domains other programs use too.
  private static let otherKeys: [String] = [
    "zalando.org/skipper-", "zalando.org/aws-load-balancer-", "zalando.org/aws-waf-", "cloud.google.com/backend-config",
    "beta.cloud.google.com/backend-config", "networking.gke.io/v1beta1.FrontendConfig",
    "kubernetes.io/ingress.allow-http",
  ]

  private static let protectingWords: Set<Substring> = [
    "auth", "authentication", "authorization", "authtype", "basicauth", "oauth", "oidc", "jwt", "saml", "mtls", "csrf",
    "allow", "allowed", "allowlist", "whitelist", "deny", "denylist", "blacklist", "block", "blocklist", "acl", "cidrs",
    "waf", "wafv2", "modsecurity", "owasp", "protect", "snippet", "snippets", "middlewares", "plugin", "plugins",
    "modules", "policies", "filter", "predicate", "conditions",
  ]

  /// Name prefixes of the protections that contain none of the `protectingWords`.
  private static let protectingNames: [String] = [
    "policy", "traffic-policy", "router.tls.options", "client-ca", "config-", "cr-backend", "cr-frontend",
    "methods", "headers.", "security-group", "aws-load-balancer-security-group", "web-acl-id", "use-private-ip",
    "appgw-ssl-profile", "backend-config", "skipper-routes", "bind-address",
  ]

  /// Name prefixes of annotations that contain one of the `protectingWords` but don't restrict access.
  private static let harmlessNames: [String] = [
    "cors-", "limit-", "rate-limit", "global-rate-limit", "ingress.allow-http", "allow_public_unauthenticated_access",
    "allow_websockets", "allow_spdy", "browser-xss-filter", "frame-deny", "auth-cache-", "auth-keepalive",
  ]

  /// With one of these, no request reaches the backend.
  private static let redirects: Set<String> = [
    "permanent-redirect", "temporal-redirect", "request-redirect", "http-redirect", "redirect-to",
  ]

  private static let hostWide: [String] = ["auth-tls-", "server-snippet"]

  /// Directives of nginx and HAProxy that a snippet may consist of without being a protection.
  private static let harmlessDirectives: [String] = [
    "add_header ", "more_set_headers ", "more_clear_headers ", "proxy_set_header ", "proxy_hide_header ", "expires ",
    "gzip", "charset ", "client_max_body_size ", "proxy_buffer", "proxy_read_timeout ", "proxy_send_timeout ",
    "access_log ", "http-response set-header ", "http-request set-header ",
  ]

  private static func protects(_ name: String, _ value: String) -> Bool {
    let items = list(value.lowercased())
    if items.isEmpty || items == ["false"] || items == ["off"] || items == ["none"] { return false }
    if harmlessNames.contains(where: { name.hasPrefix($0) }) { return false }
    let words = Set(name.split { "-._".contains($0) })
    // Kong's `override` annotation refers to a KongIngress.
    if name == "override" { return true }
    if redirects.contains(name) { return true }
    // Martlet doesn't verify the certificates of backend pods, so it can't honor this annotation.
    if name == "proxy-ssl-verify" { return true }
    if words.contains("scheme") { return items == ["internal"] }
    // Any entry point but the usual ones may be a private listener.
    if name == "router.entrypoints" || name == "frontend-entry-points" {
      return items.isDisjoint(with: ["web", "websecure", "http", "https"])
    }
    if items.contains("0.0.0.0/0"), !words.isDisjoint(with: ["allow", "allowlist", "whitelist", "inbound"]) {
      // An allow list with 0.0.0.0/0 admits everyone, unless it has HAProxy's `!` exceptions.
      return items.contains { $0.hasPrefix("!") }
    }
    if words.contains("snippet") || words.contains("snippets") {
      return !statements(value).allSatisfy { statement in harmlessDirectives.contains { statement.hasPrefix($0) } }
    }
    return !words.isDisjoint(with: protectingWords) || protectingNames.contains { name.hasPrefix($0) }
  }

  static func list(_ text: String) -> Set<String> {
    Set(text.split { $0 == "," || $0.isWhitespace }.map(String.init))
  }

  /// A snippet's statements, without comments. Each line starts outside quotes: where a parser would see one long
  /// string, this sees more statements, which errs on the side of a protection.
  static func statements(_ snippet: String) -> [String] {
    var statements: [String] = []
    for line in snippet.split(whereSeparator: \.isNewline) where line.first(where: { !$0.isWhitespace }) != "#" {
      var (quote, previous): (Character?, Character) = (nil, " ")
      statements.append("")
      for character in line {
        defer { previous = character }
        // A quote opens only at the start of a word. In a line with escapes, quotes don't count.
        if character == quote {
          quote = nil
        } else if quote == nil, previous.isWhitespace, "\"'".contains(character) {
          quote = character
        }
        if character == ";", quote == nil || line.contains("\\") {
          statements.append("")
        } else {
          statements[statements.count - 1].append(character.isWhitespace ? " " : character)
        }
      }
    }
    return statements.map { String($0.drop { $0 == " " }) }.filter { !$0.isEmpty }
  }
}
