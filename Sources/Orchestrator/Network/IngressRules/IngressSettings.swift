import KubeAPI
import Patterns

/// The settings that an Ingress's annotations specify. The API server, the controller and the nodes all derive the same
/// result.
public struct IngressSettings: Sendable {
  /// The compiled size of all regular expressions of one Ingress: about one step for each character.
  private static let patternSteps: Int = 50_000

  public let nginx: NginxAnnotations
  public let foreign: ForeignAnnotations
  public let httpsDemand: HTTPSDemand
  public let isCanary: Bool
  /// Whether the Ingress was written for ingress-nginx, and so may rely on how ingress-nginx interprets paths.
  public let isForNginx: Bool
  /// The hosts of `spec.tls`, with or without a Secret. An empty string stands for all hosts.
  public let tlsHosts: [String]
  /// The compiled regular expressions, keyed by `patternSource`. Invalid expressions are left out.
  public private(set) var patterns: [String: BytePattern] = [:]
  public private(set) var problems: [IngressProblem]

  public init(_ ingress: IngressView) {
    nginx = NginxAnnotations(ingress)
    httpsDemand = HTTPSDemand(ingress)
    foreign = ForeignAnnotations(ingress.annotations, except: nginx.reader.readKeys.union(httpsDemand.keys))
    isCanary = nginx.isCanary
    // cert-manager annotates its challenges for ingress-nginx in any cluster. They must not change a host's routing.
    isForNginx =
      (ingress.className == "nginx"
        || ingress.annotations.members.contains { $0.key.hasPrefix(AnnotationReader.prefix) })
      && (ingress.paths.isEmpty || !ingress.paths.allSatisfy(\.isACME))
    let tls = ingress.object["spec"]["tls"].elements.map { $0["hosts"].strings }
    tlsHosts = tls.contains([]) ? [""] : tls.flatMap { $0 }
    problems = nginx.reader.problems + [foreign.problem, nginx.isCanary ? .canary : nil].compactMap { $0 }
    var (budget, invalid): (Int, IngressProblem?) = (Self.patternSteps, nil)
    for path in ingress.paths {
      guard let source = patternSource(of: path), patterns[source] == nil else { continue }
      var cause = "the Ingress's regular expressions are too large together"
      do { if budget > 0 { patterns[source] = try BytePattern(source) } } catch { cause = error.message }
      budget -= patterns[source]?.stepCount ?? BytePattern.Limits.steps
      let isNeeded = enablesPatterns(path) || nginx.isProtected || nginx.redirect != nil
      guard patterns[source] == nil, invalid == nil, isNeeded else { continue }
      invalid = .invalidPattern(String(path.path.prefix(100)), String(cause.prefix(200)))
    }
    if let invalid { problems.append(invalid) }
  }

  /// Whether the Ingress's backends get no requests. Its routes then answer 503; a canary Ingress has no routes at all.
  public var isClosed: Bool {
    problems.contains { if case .invalidAnnotation(_, _, closes: false) = $0 { false } else { true } }
  }

  /// The keys of the annotations from ingress-nginx's ConfigMap that may refuse a request, sorted.
  public var inheritedRestrictions: [String] {
    let harmless: [String] = ["ssl-redirect", "strict-transport-security"].map { NginxConfigMap.prefix + $0 }
    return nginx.reader.inheritedKeys.union(foreign.protections)
      .filter { $0.hasPrefix(NginxConfigMap.prefix) && !harmless.contains($0) }.sorted()
  }

  /// The hosts whose plain HTTP requests are redirected to HTTPS; nil if the controller's default applies.
  public var httpsScope: HTTPSDemand.Scope? {
    if nginx.forcesHTTPS || httpsDemand.scope == .allHosts { return .allHosts }
    return nginx.redirectsToHTTPS.map { $0 ? .hostsWithTLS : .never } ?? httpsDemand.scope
  }

  /// As in ingress-nginx, a target that equals the path rewrites nothing.
  public func rewrites(_ path: IngressView.Path) -> Bool {
    nginx.rewrite.map { $0.source != (path.path.isEmpty ? "/" : path.path) } ?? false
  }

  /// Whether a path makes all paths of its host regular expressions.
  public func enablesPatterns(_ path: IngressView.Path) -> Bool { nginx.usesRegex || rewrites(path) }

  /// A path as a regular expression; nil for one that stays literal on any host.
  public func patternSource(of path: IngressView.Path) -> String? {
    guard enablesPatterns(path) || path.path.contains(where: { "()[]{}*+?|^$\\".contains($0) }) else { return nil }
    return path.path + (path.type == "Exact" ? "$" : "")
  }
}
