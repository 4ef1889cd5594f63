import KubeAPI

/// The protections that ingress-nginx takes from its ConfigMap, as annotations for the Ingresses that it serves.
///
/// Nodes can't read ConfigMaps, and this one is deleted together with ingress-nginx. So each Ingress gets a copy, under
/// a prefix that ingress-nginx ignores. `AnnotationReader` falls back to these annotations, and `ForeignAnnotations`
/// closes the Ingress for those that Martlet can't enforce.
public struct NginxConfigMap: Sendable {
  public static let prefix: String = "nginx-defaults.martlet.io/"
  /// The value of `spec.controller` in ingress-nginx's IngressClass.
  public static let controller: String = "k8s.io/ingress-nginx"
  /// Where ingress-nginx is usually installed. Only administrators write there.
  public static let namespaces: [String] = ["ingress-nginx", "kube-system"]

  private static let protections: [String] = [
    "whitelist-source-range", "denylist-source-range", "block-cidrs", "force-ssl-redirect", "global-auth-url",
    "block-user-agents", "block-referers", "enable-modsecurity", "enable-owasp-modsecurity-crs", "plugins",
    "http-snippet", "server-snippet", "location-snippet", "bind-address", "proxy-body-size",
  ]

  /// By the ConfigMap's key.
  private var settings: [String: String] = [:]
  /// Whether the controller takes a client's address from `X-Forwarded-For`.
  private var isBehindProxy: Bool = false

  /// - Parameter configMaps: those of all controllers that may serve one Ingress.
  public init(_ configMaps: [Value]) {
    func values(_ key: String) -> [String] { Set(configMaps.compactMap { $0["data"][key].string?.trimmed }).sorted() }
    for key in Self.protections {
      let given: [String] = values(key).filter { !["", "false", "0"].contains($0.lowercased()) }
      // Two different lists make an invalid one, which closes the Ingress until somebody has chosen.
      if !given.isEmpty { settings[key] = given.joined(separator: " or ") }
    }
    // Without this, the redirect that is the class's default would be new for the site.
    if values("ssl-redirect") == ["false"] { settings["ssl-redirect"] = "false" }
    settings["strict-transport-security"] = configMaps.compactMap { Self.hsts(of: $0["data"]) }.min()
    // Martlet offers nothing older than TLS 1.2, so only this list is a restriction.
    if values("ssl-protocols").contains("TLSv1.3") { settings["ssl-protocols"] = "TLSv1.3" }
    isBehindProxy = (values("use-forwarded-headers") + values("enable-real-ip")).contains("true")
  }

  /// The header's value, if the ConfigMap asks for HSTS. Browsers remember it for a year, so silence is no request.
  private static func hsts(of data: Value) -> String? {
    func setting(_ key: String) -> String { data["hsts" + key].string?.trimmed.lowercased() ?? "" }
    let seconds: UInt64? = UInt64(setting("-max-age"))
    let coversSubdomains: Bool? = Bool(setting("-include-subdomains"))
    let preloads: Bool = setting("-preload") == "true"
    guard Bool(setting("")) ?? (seconds != nil || coversSubdomains != nil || preloads) else { return nil }
    return "max-age=\(seconds ?? 365 * 86_400)" + (coversSubdomains == false ? "" : "; includeSubDomains")
      + (preloads ? "; preload" : "")
  }

  /// Whether ingress-nginx's charts or manifests give the controller's ConfigMap this name.
  public static func isUsualName(_ name: String) -> Bool {
    name.hasSuffix("ingress-nginx-controller")
      || ["nginx-configuration", "nginx-ingress-controller", "nginx-load-balancer-conf"].contains(name)
  }

  /// Whether a class is that of an ingress-nginx with the default flags.
  public static func isUsualClass(_ name: String, among classes: [Value]) -> Bool {
    name == "nginx"
      || classes.contains { AnyObjectView($0).name == name && $0["spec"]["controller"].string == controller }
  }

  /// The annotations that make up an Ingress's copy.
  public static func copy(in ingress: Value) -> [(key: String, value: Value)] {
    AnyObjectView(ingress).annotations.members.filter { $0.key.hasPrefix(prefix) }.map { ($0.key, $0.value) }
  }

  /// Replaces the Ingress's copy with these settings.
  public func annotate(_ ingress: inout Value) {
    for (key, _) in Self.copy(in: ingress) { ingress["metadata"]["annotations"].remove(key) }
    // ingress-nginx exempts a CA's challenges from its global authentication, and they have their own source ranges.
    if case let paths = IngressView(ingress).paths, !paths.isEmpty, paths.allSatisfy(\.isACME) { return }
    for (key, value) in settings.sorted(by: { $0.key < $1.key }) {
      ingress["metadata"]["annotations"].setDefault(Self.prefix + key, to: Value(value))
    }
    guard isBehindProxy else { return }
    let rules: NginxAnnotations = NginxAnnotations(IngressView(ingress))
    guard rules.allowed != nil || !rules.denied.isEmpty else { return }
    ingress["metadata"]["annotations"].setDefault(Self.prefix + "use-forwarded-headers", to: "true")
  }
}
