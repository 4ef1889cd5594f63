import KubeAPI
import Patterns

/// All that an Ingress's annotations mean. The API server, the controller and the nodes come to the same result.
public struct IngressSettings: Sendable {
  /// The compiled size of all regular expressions of one Ingress: about one step for each character.
  private static let patternSteps: Int = 50_000

  public let nginx: NginxAnnotations
  public let foreign: ForeignAnnotations
  public let isCanary: Bool
  /// Those of `spec.tls`, with or without a Secret. The empty one stands for all.
  public let tlsHosts: [String]
  /// By `patternSource`; an invalid one is missing.
  public private(set) var patterns: [String: BytePattern] = [:]
  public private(set) var problems: [IngressProblem]

  public init(_ ingress: IngressView) {
    nginx = NginxAnnotations(ingress)
    foreign = ForeignAnnotations(ingress.annotations, except: nginx.reader.readKeys)
    isCanary = ingress.annotations[AnnotationReader.prefix + "canary"] == "true"
    let tls = ingress.object["spec"]["tls"].elements.map { $0["hosts"].strings }
    tlsHosts = tls.contains([]) ? [""] : tls.flatMap { $0 }
    problems = nginx.reader.problems + [foreign.problem].compactMap { $0 }
    var (budget, invalid): (Int, IngressProblem?) = (Self.patternSteps, nil)
    for path in ingress.paths {
      guard let source = patternSource(of: path), patterns[source] == nil else { continue }
      var cause = "the Ingress's regular expressions are too large together"
      do { if budget > 0 { patterns[source] = try BytePattern(source) } } catch { cause = error.message }
      budget -= patterns[source]?.stepCount ?? BytePattern.Limits.steps
      guard patterns[source] == nil, invalid == nil, enablesPatterns(path) || nginx.isProtected else { continue }
      invalid = .invalidPattern(String(path.path.prefix(100)), String(cause.prefix(200)))
    }
    if let invalid { problems.append(invalid) }
  }

  /// Whether all its routes answer 503.
  public var isClosed: Bool {
    problems.contains { if case .invalidAnnotation(_, _, closes: false) = $0 { false } else { true } }
  }

  /// As in ingress-nginx, a target that equals the path rewrites nothing.
  public func rewrites(_ path: IngressView.Path) -> Bool {
    nginx.rewrite.map { $0.source != (path.path.isEmpty ? "/" : path.path) } ?? false
  }

  /// Whether a path makes all paths of its host regular expressions. A canary must not outrank its main Ingress so.
  public func enablesPatterns(_ path: IngressView.Path) -> Bool { !isCanary && (nginx.usesRegex || rewrites(path)) }

  /// A path as a regular expression; nil for one that stays literal on any host.
  public func patternSource(of path: IngressView.Path) -> String? {
    guard enablesPatterns(path) || path.path.contains(where: { "()[]{}*+?|^$\\".contains($0) }) else { return nil }
    return path.path + (path.type == "Exact" ? "$" : "")
  }
}
