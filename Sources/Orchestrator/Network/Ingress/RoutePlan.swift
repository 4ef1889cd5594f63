import IngressRules
import KubeAPI
import KubeClient
import Patterns
import ReverseProxy

/// Turns Ingresses, Services and EndpointSlices into changes of the proxy's routes. Pure.
///
/// The plan remembers what each Ingress claims, so the cost of a change is proportional to the size of the changed
/// Ingress or Service. Where Ingresses claim the same host and path, the oldest wins. A backend that can't be resolved
/// keeps its route and has no endpoints, and so does an Ingress that is closed (`IngressSettings`): their requests get
/// 503 and must not fall to another route. Hosts with an Ingress for ingress-nginx also get `NginxLocations`.
/// A claim that `IngressOwners` has refused leaves no trace in the routes.
struct RoutePlan {
  private typealias Route = RouteChange.Route

  /// A Service's port, and the protocol that an Ingress declares for it.
  private struct Target {
    let service: ObjectKey
    let backend: IngressView.Backend
    let declared: String?

    var name: String { "\(service):\(backend.port)" + (declared.map { " (\($0))" } ?? "") }
  }

  /// The name of a backend that never has endpoints. It can't collide with a target's name, which always contains a
  /// slash.
  static let closed: String = "closed"

  private static let closedPolicy: RoutePolicy = RoutePolicy(protection: closed)

  /// What a claim gives its route. The target is nil for a route that is closed.
  private typealias Content = (target: Target?, route: RouteChange.Target)

  private let context: RouteFilter.Context
  private var claims: Claims<Route, Content> = Claims()
  /// By Service and name, the targets of all claims, and how many claims each has.
  private var targets: [ObjectKey: [String: (target: Target, claims: Int)]] = [:]
  private var locations: NginxLocations = NginxLocations()
  private var changedRoutes: Set<Route> = []
  /// By name.
  private var changedTargets: [String: Target] = [:]

  init(_ context: RouteFilter.Context = RouteFilter.Context()) { self.context = context }

  /// Whether no Ingress is ours.
  var isEmpty: Bool { claims.isEmpty }

  /// - Parameter ingress: nil if it is gone, or not ours.
  mutating func update(_ key: ObjectKey, to ingress: IngressView?) {
    var share = NginxLocations.Share()
    let new = ingress.map { Self.claims(of: $0, context, &share) } ?? []
    locations.update(key, to: share, age: ingress.map(Age.init))
    let old = claims.replace(of: key, by: new, age: ingress.map(Age.init))
    for claim in new { count(claim, by: 1) }
    for claim in old { count(claim, by: -1) }
  }

  /// Notes that a Service or one of its EndpointSlices has changed.
  mutating func update(service: ObjectKey) {
    for (name, entry) in targets[service] ?? [:] { changedTargets[name] = entry.target }
  }

  /// What the proxy must apply after the updates since the last call.
  mutating func takeChange(service: (ObjectKey) -> Value?, slices: (ObjectKey) -> [Value]) -> RouteChange {
    var change = RouteChange()
    locations.takeChanges(into: &change)
    for route in changedRoutes {
      if let winner = claims[route].first {
        change.routes[route] = winner.value.route
      } else {
        change.removedRoutes.append(route)
      }
    }
    for (name, target) in changedTargets {
      guard targets[target.service]?[name] != nil else {
        change.removedBackends.append(name)
        continue
      }
      change.backends[name] = RouteChange.Backend()
      guard let object = service(target.service), let port = try? target.backend.port(of: object) else { continue }
      let scheme = Self.scheme(of: port, in: ServiceView(object), declared: target.declared)
      let endpoints = Self.endpoints(
        of: port, in: slices(target.service), family: object["spec"]["ipFamilies"].strings.first)
      change.backends[name] = RouteChange.Backend(endpoints: endpoints, isTLS: scheme.isTLS, isHTTP2: scheme.isHTTP2)
    }
    (changedRoutes, changedTargets) = ([], [:])
    return change
  }

  private mutating func count(_ claim: Claims<Route, Content>.Claim, by step: Int) {
    changedRoutes.insert(claim.subject)
    guard let target = claim.value.target else { return }
    let name = target.name
    let before = targets[target.service]?[name]?.claims ?? 0
    if before == 0 || before + step == 0 { changedTargets[name] = target }
    targets[target.service, default: [:]][name] = before + step == 0 ? nil : (target, before + step)
    if targets[target.service]?.isEmpty == true { targets[target.service] = nil }
  }

  private static func claims(
    of ingress: IngressView, _ context: RouteFilter.Context, _ share: inout NginxLocations.Share
  ) -> [Claims<Route, Content>.Claim] {
    let settings = IngressSettings(ingress)
    let isClosed = settings.isClosed
    // An Ingress with only a default backend is meant for all hosts, so it takes precedence.
    let tier = ingress.hosts.isEmpty ? 0 : 1
    var claims: [Claims<Route, Content>.Claim] = []
    func claim(_ route: Route?, _ content: Content) {
      if let route { claims.append(.init(subject: route, value: content, tier: tier)) }
    }
    func content(_ backend: IngressView.Backend?, at path: IngressView.Path? = nil) -> Content {
      let target = (isClosed ? nil : backend).map {
        let service = ObjectKey(namespace: ingress.namespace, name: $0.service)
        return Target(service: service, backend: $0, declared: settings.nginx.backendProtocol)
      }
      var route = RouteChange.Target(backend: target?.name ?? closed)
      route.policy = target == nil ? closedPolicy : RouteFilter.policy(for: path, of: ingress, settings, context)
      route.owner = ingress.namespace
      return (target, route)
    }
    if settings.foreign.closesHosts {
      for host in Set(ingress.hosts) where ingress.holds(.pattern, of: host) {
        claim(Route(host: host, match: .wholeHost), content(nil))
      }
    }
    // A canary gets no routes. It has no access control of its own, because it is only meant to receive requests that
    // its main Ingress has admitted.
    if settings.isCanary { return claims }
    let paths = ingress.paths.filter { ingress.refusals[IngressClaim($0, settings)]?.removesRoute != true }
    for path in paths {
      var own = content(ingress.refusals[IngressClaim(path, settings)] == nil ? path.backend : nil, at: path)
      let start = isClosed ? literalStart(ofPattern: path.path) : nil
      if let source = settings.patternSource(of: path) {
        // An invalid pattern falls back to its literal prefix, so that it keeps its precedence among the other
        // patterns.
        own.route.pattern = settings.patterns[source] ?? start.flatMap { try? BytePattern(String($0.prefix(64))) }
        own.route.enablesPatterns = settings.enablesPatterns(path) && own.route.pattern != nil
        claim(Route(host: path.host, path: source, match: .pattern), own)
      }
      claim(route(path), own)
      share.rules.append(NginxLocations.Rule(path, target: own.route))
      // The controller that this Ingress was written for may read the path as a pattern. Requests that the pattern
      // would match must not reach another route.
      if let start { claim(Route(host: path.host, path: start, match: .patternStart), content(nil)) }
    }
    if let own = ingress.defaultBackend.map({ content($0) }) {
      for host in Set(ingress.hosts + [""]) where ingress.holds(.defaultBackend, of: host) {
        let isOpen = ingress.refusals[IngressClaim(.defaultBackend, of: host)] == nil
        claim(Route(host: host, match: .fallback), isOpen ? own : content(nil))
      }
    }
    guard settings.isForNginx else { return claims }
    let roots = ingress.hosts.filter { ingress.holds(.exact, of: $0) }
    share.hosts = Set(roots).subtracting(ingress.paths.map(\.host)).union(paths.map(\.host))
    if settings.nginx.appRoot != nil {
      var target = RouteChange.Target(backend: closed)
      target.policy = RouteFilter.policy(for: nil, of: ingress, settings, context, isAppRoot: true)
      target.owner = ingress.namespace
      for host in roots { share.appRoots[host] = target }
    }
    return claims
  }

  private static func route(_ path: IngressView.Path) -> Route? {
    let match: RouteChange.PathMatch = path.type == "Exact" ? .exact : path.type == "Prefix" ? .segments : .characters
    return Route(host: path.host, path: path.pathWithoutGlob, match: match)
  }

  /// The literal prefix of all paths that a regular expression or glob matches; nil if the path is neither.
  private static func literalStart(ofPattern path: String) -> String? {
    guard let first = path.firstIndex(where: { "()[]{}*+?|^$\\".contains($0) }) else { return nil }
    var depth = 0
    for character in path {
      depth += character == "(" ? 1 : character == ")" ? -1 : 0
      if character == "|", depth == 0 { return "/" }
    }
    // `?`, `*` and `{` may repeat the preceding character zero times. After a slash, `*` and `{` are globs or
    // placeholders.
    let isOptional = path[first] == "?" || "*{".contains(path[first]) && !path[..<first].hasSuffix("/")
    let start = path[..<first].dropLast(isOptional ? 1 : 0).prefix { $0 != "." && $0 != "%" }
    return start.isEmpty ? "/" : String(start)
  }

  /// The backend's protocol, from the first of these that names a known one: `declared`, Traefik's annotation,
  /// `appProtocol`. The fallback is Traefik's rule, which manifests for k3s rely on: port 443 or a port name that
  /// starts with `https` means TLS.
  private static func scheme(of port: Value, in service: ServiceView, declared: String?) -> (isTLS: Bool, isHTTP2: Bool)
  {
    let traefik = service.annotations["traefik.ingress.kubernetes.io/service.serversscheme"].string
    for name in [declared, traefik, port["appProtocol"].string] {
      switch name?.lowercased() {
      case "http", "kubernetes.io/ws": return (false, false)
      case "https", "kubernetes.io/wss": return (true, false)
      case "kubernetes.io/h2c", "h2c", "http2", "grpc": return (false, true)
      case "grpcs", "h2": return (true, true)
      default: continue
      }
    }
    return (port["port"].integer == 443 || port["name"].string?.hasPrefix("https") == true, false)
  }

  /// The ready endpoints or, if there are none, the terminating endpoints that are still serving. Source: Kubernetes,
  /// "EndpointSlices".
  ///
  /// - Parameter family: the Service's primary IP family. A dual-stack pod is called at its address in this family.
  private static func endpoints(of port: Value, in slices: [Value], family: String?) -> [RouteChange.Address] {
    var ready: Set<RouteChange.Address> = []
    var terminating: Set<RouteChange.Address> = []
    let primary = slices.filter { $0["addressType"].string == family }.flatMap { $0["endpoints"].elements }
    let primaryPods = Set(primary.compactMap { $0["targetRef"]["name"].string })
    for slice in slices where slice["addressType"] != "FQDN" {
      let target = slice["ports"].elements.first { $0["name"].string ?? "" == port["name"].string ?? "" }
      guard let number = target?["port"].int else { continue }
      for endpoint in slice["endpoints"].elements {
        guard let ip = endpoint["addresses"].strings.first else { continue }
        if slice["addressType"].string != family, primaryPods.contains(endpoint["targetRef"]["name"].string ?? "") {
          continue
        }
        let address = RouteChange.Address(ip: ip, port: number, node: endpoint["nodeName"].string ?? "")
        let conditions = endpoint["conditions"]
        if conditions["ready"] != false {
          ready.insert(address)
        } else if conditions["serving"] != false, conditions["terminating"] == true {
          terminating.insert(address)
        }
      }
    }
    return (ready.isEmpty ? terminating : ready).sorted { ($0.ip, $0.port) < ($1.ip, $1.port) }
  }
}
