import HTTP1Client
import IngressRules
import KubeAPI
import Logging
import Patterns
import Primitives
import ReverseProxy

/// Applies an Ingress's annotations to the requests of one of its paths.
///
/// The order is: TLS version, redirects, rate limits, source ranges, CORS preflight, `app-root`, rewrite, password,
/// external service. Preflights come before authentication, because browsers send them without credentials.
final class RouteFilter: Sendable {
  /// What the filters of a node share.
  struct Context: Sendable {
    /// The default for Ingresses that don't configure the HTTPS redirect.
    var redirectsToHTTPS: Bool = false
    var hasCertificate: @Sendable (_ host: String) -> Bool = { _ in false }
    var passwords: PasswordWatcher = PasswordWatcher()
    var limiter: RateLimiter = RateLimiter()
    var auth: AuthClient = AuthClient(log: Logger(label: "ingress")) { _ in nil }

    func httpsScope(of settings: IngressSettings) -> HTTPSDemand.Scope {
      settings.httpsScope ?? (redirectsToHTTPS ? .hostsWithTLS : .never)
    }
  }

  /// The `X-Sent-From` value, by which some authentication services recognize ingress-nginx.
  private static let sender: String = "nginx-ingress-controller"

  private let rules: NginxAnnotations
  private let context: Context
  private let namespace: String
  private let ingressKey: String
  /// The hosts of the path, or of all rules for a default backend.
  private let hosts: [String]
  private let tlsHosts: [String]
  private let httpsScope: HTTPSDemand.Scope
  /// The host of all requests on this route, if the path names one. It spares reading the header.
  private let onlyHost: String?
  /// The path's regular expressions. The first one that matches provides the capture groups.
  private let patterns: [BytePattern]
  private let rewrite: NginxTemplate?
  /// A CA must reach cert-manager's path over plain HTTP and without a password.
  private let isACME: Bool

  /// The policy for a route; nil if the route needs none.
  ///
  /// - Parameters:
  ///   - path: nil for the default backend.
  ///   - isAppRoot: for the route of `/` alone, which `app-root` redirects.
  static func policy(
    for path: IngressView.Path?, of ingress: IngressView, _ settings: IngressSettings, _ context: Context,
    isAppRoot: Bool = false
  ) -> RoutePolicy? {
    let rules = settings.nginx
    var limits = RoutePolicy.Limits()
    (limits.bodyBytes, limits.attempts, limits.connectSeconds) = (rules.bodyBytes, rules.attempts, rules.connectSeconds)
    (limits.sendSeconds, limits.readSeconds) = (rules.sendSeconds, rules.readSeconds)
    let filtersHTTPS =
      rules.isProtected || rules.cors != nil || path.map(settings.rewrites) == true || rules.appRoot != nil
      || rules.forwardedPrefix != nil || rules.redirect != nil || !rules.replacedHeaders.isEmpty
      || rules.rateLimits != nil || rules.hsts != nil || rules.needsTLS13
    guard filtersHTTPS || context.httpsScope(of: settings) != .never else {
      return limits == RoutePolicy.Limits() ? nil : RoutePolicy(limits: limits, protection: nil)
    }
    let filter = RouteFilter(path, ingress, settings, context)
    // A redirect is a common way to hide a path.
    let hides = rules.isProtected || rules.redirect != nil || filter.rewrite?.isURL == true
    let protection = isAppRoot ? "app-root" : hides ? "\(ingress.key)" : nil
    return RoutePolicy(limits: limits, protection: protection, filtersHTTPS: filtersHTTPS) { filter.judge($0) }
  }

  private init(_ path: IngressView.Path?, _ ingress: IngressView, _ settings: IngressSettings, _ context: Context) {
    (rules, namespace, self.context) = (settings.nginx, ingress.namespace, context)
    ingressKey = ingress.key
    hosts = path.map { [$0.host] } ?? ingress.hosts
    tlsHosts = settings.tlsHosts
    httpsScope = context.httpsScope(of: settings)
    onlyHost = path.flatMap { $0.host.isEmpty || $0.host.hasPrefix("*") ? nil : $0.host }
    let own = path.flatMap(settings.patternSource).flatMap { settings.patterns[$0] }
    // As an nginx regex location, an `Exact` path also matches longer paths, so add its unanchored pattern.
    let open = path.flatMap { own != nil && $0.type == "Exact" ? try? BytePattern($0.path) : nil }
    patterns = [own, open].compactMap { $0 }
    rewrite = path.map(settings.rewrites) == true ? settings.nginx.rewrite : nil
    isACME = path?.isACME ?? false
  }

  private func judge(_ request: InspectedRequest) -> Verdict {
    var verdict = Verdict()
    let cors = rules.cors?.answer(to: request["origin"])
    verdict.responseFields = cors?.fields ?? []
    if rules.needsTLS13, request.usesTLS12 { return verdict.refusing(.oldTLS) }
    if let hsts = rules.hsts, request.isSecure, context.hasCertificate(onlyHost ?? request.host) {
      verdict.responseFields.append(("Strict-Transport-Security", hsts))
    }
    if let redirect = rules.redirect {
      let url = request.url(redirect.url, groups: groups(in: request))
      return verdict.refusing(Refusal(rawValue: redirect.status) ?? .found, [("Location", url)])
    }
    if !request.mayBeSecure, !isACME, needsHTTPS(request) {
      return verdict.refusing(.permanentRedirect, [("Location", "https://\(request.host)\(request.target)")])
    }
    if let limits = rules.rateLimits, !limits.exempt.covers(request.client) {
      let sender: RateLimiter.Client = RateLimiter.Client(ingress: ingressKey, address: request.client)
      guard let permit = context.limiter.admit(sender, under: limits) else {
        return verdict.refusing(.tooManyRequests)
      }
      verdict.permit = permit
    }
    let hasLogin = !isACME && (rules.passwords != nil || rules.externalAuth != nil)
    // A range that has the load balancer's address would otherwise admit every client behind it.
    let client: IPAddress? = rules.expectsProxy && request.mayBeProxy ? nil : request.client
    let isListed = rules.allowed?.covers(client)
    let isDenied = !rules.denied.isEmpty && (client == nil || rules.denied.covers(client))
    if isDenied || isListed == false && !(rules.isAnyEnough && hasLogin) { return verdict.refusing(.forbidden) }
    if cors?.isAllowed == true, request.method == "OPTIONS" { return verdict.refusing(.noContent) }
    if let root = rules.appRoot, request.path.allSatisfy({ $0 == "/" }) {
      return verdict.refusing(.found, [("Location", request.site + InspectedRequest.escape(root.utf8))])
    }
    // The backend trusts these headers, so always drop the client's own copies, however the client is admitted.
    verdict.droppedNames =
      (rules.externalAuth?.responseHeaders ?? []) + (rules.passwords == nil ? [] : ["authorization"])
    verdict.droppedNames += rules.replacedHeaders
    if !isACME { rewrite(request, &verdict) }
    if verdict.refusal != nil || !hasLogin || rules.isAnyEnough && isListed == true { return verdict }
    return checkPassword(of: request, verdict)
  }

  private func needsHTTPS(_ request: InspectedRequest) -> Bool {
    guard httpsScope == .hostsWithTLS else { return httpsScope == .allHosts }
    let host: String = onlyHost ?? request.host
    return !tlsHosts.isEmpty && (tlsHosts.contains("") || Self.lists(tlsHosts, host)) || context.hasCertificate(host)
  }

  private static func lists(_ hosts: [String], _ host: String) -> Bool {
    hosts.contains(host) || hosts.contains("*" + host.drop { $0 != "." })
  }

  private func groups(in request: InspectedRequest) -> [String] {
    for pattern in patterns { if let groups = request.groups(of: pattern) { return groups } }
    return []
  }

  private func rewrite(_ request: InspectedRequest, _ verdict: inout Verdict) {
    guard rewrite != nil || rules.forwardedPrefix != nil else { return }
    let groups = groups(in: request)
    if let prefix = rules.forwardedPrefix {
      verdict.requestFields.append(("X-Forwarded-Prefix", request.url(prefix, groups: groups)))
    }
    guard let rewrite else { return }
    var target = request.url(rewrite, groups: groups)
    // As in nginx, a final question mark drops the client's query.
    if rewrite.source.hasSuffix("?") {
      target.removeLast()
    } else if case let query = request.query, !query.isEmpty {
      target += (target.contains("?") ? "&" : "?") + query
    }
    if rewrite.isURL {
      verdict = verdict.refusing(.found, [("Location", target)])
    } else {
      verdict.target = target.hasPrefix("/") ? target : "/" + target
    }
  }

  // MARK: Authentication

  private func checkPassword(of request: InspectedRequest, _ verdict: Verdict) -> Verdict {
    guard let secret = rules.passwords else { return askService(about: request, verdict) }
    guard let file = context.passwords[.init(namespace: namespace, secret: secret)] else {
      return verdict.refusing(.noEndpoints)
    }
    @Sendable func conclude(_ isRight: Bool) -> Verdict {
      if isRight { return rules.isAnyEnough ? verdict : askService(about: request, verdict) }
      let challenge: [TextField] = [("WWW-Authenticate", "Basic realm=\"\(rules.realm)\"")]
      guard rules.isAnyEnough, rules.externalAuth != nil else { return verdict.refusing(.unauthorized, challenge) }
      return askService(about: request, verdict, challenge: challenge)
    }
    guard let login = PasswordFile.Login(request["authorization"]) else { return conclude(false) }
    if let isRight = file.knownResult(of: login) { return conclude(isRight) }
    var waiting = verdict
    waiting.deferred = { await file.verify(login).map(conclude) ?? verdict.refusing(.tooManyRequests) }
    return waiting
  }

  /// - Parameter challenge: the `WWW-Authenticate` header, if basic authentication would be accepted as an alternative.
  private func askService(about request: InspectedRequest, _ verdict: Verdict, challenge: [TextField] = []) -> Verdict {
    guard let auth = rules.externalAuth else { return verdict }
    // Break a loop: the `auth-url` points to a path that has an `auth-url` itself. The caller logs the status.
    if request["x-sent-from"] == Self.sender { return verdict.refusing(.loopDetected) }
    var server = auth.server
    if server.host == ExternalAuth.ownHost {
      guard Self.lists(hosts, request.host) else { return verdict.refusing(.forbidden) }
      server.host = request.host
    }
    var waiting = verdict
    waiting.deferred = { [self, server] in
      let question = Self.question(about: request, for: auth, at: server)
      guard let response = await context.auth.send(question, to: server, for: auth, seconds: rules.readSeconds ?? 60)
      else { return verdict.refusing(.authenticationFailed) }
      func fields(_ name: String) -> [TextField] {
        response.headers.filter { $0.name.lowercased() == name.lowercased() }
      }
      var (verdict, cookies) = (verdict, fields("set-cookie"))
      if auth.alwaysSetsCookie { (verdict.responseFields, cookies) = (verdict.responseFields + cookies, []) }
      if response.status < 300 {
        verdict.requestFields += auth.responseHeaders.flatMap(fields)
        verdict.successFields = cookies
        return verdict
      }
      if response.status == 403, challenge.isEmpty { return verdict.refusing(.forbidden) }
      if let signIn = auth.signIn { return verdict.refusing(.found, [("Location", request.url(signIn))] + cookies) }
      return verdict.refusing(.unauthorized, challenge + fields("www-authenticate"))
    }
    return waiting
  }

  /// The client's headers and a description of its request, without the body.
  private static func question(about request: InspectedRequest, for auth: ExternalAuth, at server: HTTPTarget)
    -> OutgoingRequest
  {
    let own: [TextField] = [
      ("Host", server.authority), ("X-Original-URL", request.site + request.target), ("X-Original-URI", request.target),
      ("X-Original-Method", request.method), ("X-Forwarded-Host", request["host"] ?? ""),
      ("X-Auth-Request-Redirect", request.target),
    ]
    let custom: [TextField] = auth.headers.map { ($0, $1.parts.map { request.value(of: $0) }.joined()) }
    // Many servers read `_` or `.` as `-`, so such a name could pass for one of ours. nginx drops them, too.
    var headers = request.fields.filter {
      !ExternalAuth.hopHeaders.contains($0.name.lowercased())
        && $0.name.allSatisfy { $0.isLetter || $0.isNumber || $0 == "-" }
    }
    for field in own + custom + [("X-Sent-From", sender)] {
      let name = field.name.lowercased()
      headers.removeAll { $0.name.utf8.count == name.utf8.count && $0.name.lowercased() == name }
      if !field.value.isEmpty { headers.append(field) }
    }
    return OutgoingRequest(method: auth.method, target: request.url(auth.path), headers: headers)
  }
}
