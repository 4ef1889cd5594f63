import KubeAPI

/// Whether an Ingress asks for HTTPS only, by its class or by annotations for controllers other than ingress-nginx.
///
/// Some of those controllers redirect, and others don't listen for plain HTTP at all. Martlet redirects in both cases.
public struct HTTPSDemand: Sendable {
  public enum Scope: Int, Sendable {
    /// Plain HTTP is wanted, whatever the class's default is.
    case never
    case hostsWithTLS
    /// The certificate may be the other controller's default one, or belong to a load balancer in front.
    case allHosts
  }

  /// The controllers that redirect by default, as words in the name of a class.
  private static let redirectingClasses: Set<Substring> = ["nginx", "haproxy"]
  /// The domains whose `ssl-redirect` also applies to a host without a certificate.
  private static let unconditionalDomains: Set<Substring> = [
    "haproxy.org", "haproxy.com", "alb.ingress.kubernetes.io", "appgw.ingress.kubernetes.io",
  ]

  /// Nil if the Ingress says nothing. The widest demand wins.
  public private(set) var scope: Scope?
  /// The keys of the annotations that ask for HTTPS.
  public private(set) var causes: [String] = []
  /// The keys of the annotations that need nothing but the redirect, or its absence.
  private(set) var keys: Set<String> = []

  init(_ ingress: IngressView) {
    let annotations: Value = ingress.annotations
    let waived: Set<String> = ForeignAnnotations.list(annotations[ForeignAnnotations.waiver].string ?? "")
    for member in annotations.members where !waived.contains(member.key) {
      let parts: [Substring] = member.key.split(separator: "/", maxSplits: 1)
      guard parts.count == 2, ForeignAnnotations.isForController(member.key),
        !member.key.hasPrefix(AnnotationReader.prefix), !member.key.hasPrefix(NginxConfigMap.prefix),
        let asked: Scope = Self.scope(domain: parts[0], name: parts[1], member.value.string ?? "", among: annotations)
      else { continue }
      if asked.rawValue >= scope?.rawValue ?? 0 { scope = asked }
      if asked != .never { causes.append(member.key) }
      // Martlet obtains no certificates, so the annotations that ask for one are still reported as ignored.
      if !parts[1].contains("cert") { keys.insert(member.key) }
    }
    let words: [Substring] = ingress.className?.split { "-.".contains($0) } ?? []
    if scope == nil, !Self.redirectingClasses.isDisjoint(with: words) { scope = .hostsWithTLS }
  }

  private static func scope(domain: Substring, name: Substring, _ value: String, among annotations: Value) -> Scope? {
    let text: String = value.trimmed.lowercased()
    let items: Set<String> = ForeignAnnotations.list(text)
    let isOn: Bool = ["true", "t", "1", "enabled"].contains(text)
    let isOff: Bool = ["false", "f", "0"].contains(text)
    let isOnlyHTTPS: Bool
    switch name {
    case "ssl-redirect", "ssl-temporary-redirect":
      if isOff, name == "ssl-redirect" { return .never }
      // The value for AWS is a port.
      guard isOn || Int(text) ?? 0 > 0 else { return nil }
      return unconditionalDomains.contains(domain) ? .allHosts : .hostsWithTLS
    case "force-ssl-redirect", "redirect-to-https", "http-to-https", "force-https", "skipper-ingress-redirect",
      "router.tls":
      isOnlyHTTPS = isOn
    case "router.tls.certresolver": isOnlyHTTPS = !text.isEmpty
    case "ingress.allow-http": isOnlyHTTPS = isOff
    case "router.entrypoints", "frontend-entry-points", "redirect-entry-point":
      isOnlyHTTPS = !items.isDisjoint(with: ["websecure", "https"]) && items.isDisjoint(with: ["web", "http"])
    case "protocols": isOnlyHTTPS = !items.isEmpty && items.isSubset(of: ["https", "grpcs", "wss"])
    case "insecure-termination": isOnlyHTTPS = ["redirect", "disallow"].contains(text)
    case "listen-ports": isOnlyHTTPS = text.contains("\"https\"") && !text.contains("\"http\"")
    case "certificate-arn": isOnlyHTTPS = !text.isEmpty && !annotations.has("\(domain)/listen-ports")
    default: isOnlyHTTPS = false
    }
    return isOnlyHTTPS ? .allHosts : nil
  }
}
