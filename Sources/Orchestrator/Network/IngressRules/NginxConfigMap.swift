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
    "http-snippet", "server-snippet", "location-snippet", "bind-address",
  ]

  /// By the ConfigMap's key.
  private var settings: [String: String] = [:]
  /// Whether the controller takes a client's address from `X-Forwarded-For`.
  private var isBehindProxy: Bool = false

  /// - Parameter configMaps: those of all controllers that may serve one Ingress.
  public init(_ configMaps: [Value]) {
    func values(_ key: String) -> [String] { Set(configMaps.compactMap { $0["data"][key].string?.trimmed }).sorted() }
    for key in Self.protections {
      let given: [String] = values(key).filter { !["", "false"].contains($0.lowercased()) }
      // Two different lists make an invalid one, which closes the Ingress until somebody has chosen.
      if !given.isEmpty { settings[key] = given.joined(separator: " or ") }
    }
    // Without this, the redirect that is the class's default would be new for the site.
    if values("ssl-redirect") == ["false"] { settings["ssl-redirect"] = "false" }
    isBehindProxy = (values("use-forwarded-headers") + values("enable-real-ip")).contains("true")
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

  /// Adds the annotations that the Ingress doesn't have yet.
  public func annotate(_ ingress: inout Value) {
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
