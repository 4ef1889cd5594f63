import IngressRules
import KubeClient
import Patterns
import ReverseProxy

/// The rules of a host as ingress-nginx reads them, for hosts that have an Ingress written for it. Pure.
///
/// Its reading differs from Kubernetes', and manifests rely on that for protection. `ImplementationSpecific` means
/// `Prefix`. And once a rule of the host uses regular expressions, all paths are regular expressions with no end
/// anchor: a protected `/admin` also covers `/ADMIN.php`, even if it is `Exact`. Source: ingress-nginx, "Ingress Path
/// Matching".
///
/// A host's rules depend on each other, so a change rebuilds all locations of the affected hosts.
struct NginxLocations {
  /// One path of an Ingress, in each form that it may take.
  struct Rule {
    fileprivate let host: String
    fileprivate let path: String
    fileprivate let isExact: Bool
    fileprivate let target: RouteChange.Target
    /// The route for a host without regular expressions; nil if no request can have the path.
    fileprivate let literal: Route?
    /// The route for a host with regular expressions: the path as written.
    fileprivate let written: Route?
    /// On a host with regular expressions, a prefix rule that doesn't enable them itself gets this second location,
    /// with a trailing slash.
    fileprivate private(set) var below: Entry?

    /// - Parameter target: the rule's target, with the pattern of the path's own route if it has one.
    init(_ rule: IngressView.Path, target: RouteChange.Target) {
      let (path, isExact) = (rule.path.isEmpty ? "/" : rule.path, rule.type == "Exact")
      let literal = Route(host: rule.host, path: rule.pathWithoutGlob, match: isExact ? .exact : .segments)
      func route(_ source: String) -> Route? {
        // Requests are compared after decoding.
        let decoded = target.pattern == nil ? Route(host: rule.host, path: source, match: .exact)?.path : nil
        return Route(
          host: rule.host, path: decoded.map { String(decoding: $0, as: UTF8.self) } ?? source, match: .pattern)
      }
      func compiled(_ source: String) -> RouteChange.Target {
        var copy = target
        copy.pattern = target.pattern.map { (try? BytePattern(source)) ?? $0 }
        return copy
      }
      (host, self.path, self.isExact, self.literal, written) = (rule.host, path, isExact, literal, route(path))
      self.target = isExact ? compiled(path) : target
      if !isExact, !target.enablesPatterns, !path.hasSuffix("/") {
        below = route(path + "/").map { ($0, compiled(path + "/")) }
      }
    }
  }

  /// The contribution of one Ingress to the locations of its hosts.
  struct Share {
    var rules: [Rule] = []
    /// Its hosts, if it was written for ingress-nginx.
    var hosts: Set<String> = []
    /// By host, the `app-root` redirect, which takes `/` even if a rule has that path.
    var appRoots: [String: RouteChange.Target] = [:]
  }

  fileprivate typealias Route = RouteChange.Route
  fileprivate typealias Entry = (route: Route, target: RouteChange.Target)

  private var rules: Claims<String, Rule> = Claims()
  /// By host, the `app-root` of each Ingress that was written for ingress-nginx.
  private var users: Claims<String, RouteChange.Target?> = Claims()
  private var changedHosts: Set<String> = []

  /// - Parameter age: nil for an Ingress that is gone.
  mutating func update(_ key: ObjectKey, to share: Share, age: Age?) {
    let oldRules = rules.replace(of: key, by: share.rules.map { .init(subject: $0.host, value: $0) }, age: age)
    let oldUses = users.replace(
      of: key, by: share.hosts.map { .init(subject: $0, value: share.appRoots[$0]) }, age: age)
    changedHosts.formUnion(share.hosts.union(oldUses.map(\.subject)))
    for host in oldRules.map(\.subject) + share.rules.map(\.host) where !users[host].isEmpty {
      changedHosts.insert(host)
    }
  }

  mutating func takeChanges(into change: inout RouteChange) {
    for host in changedHosts {
      if users[host].isEmpty { change.removedLocations.append(host) } else { change.locations[host] = locations(host) }
    }
    changedHosts = []
  }

  private func locations(_ host: String) -> [RouteChange.Location] {
    let all = rules[host].map(\.value)
    var entries = all.contains(where: \.target.enablesPatterns) ? Self.asPatterns(all) : Self.asLiterals(all)
    if let target = users[host].compactMap(\.value).first, let root = Route(host: host, match: .exact) {
      entries.insert((root, target), at: 0)
    }
    return entries.map { RouteChange.Location($0.route, $0.target) }
  }

  /// - Parameter rules: ordered oldest first. The sort is stable, so the oldest wins a tie.
  private static func asLiterals(_ rules: [Rule]) -> [Entry] {
    let entries: [Entry] = rules.compactMap { rule in rule.literal.map { ($0, rule.target) } }
    return entries.sorted { ($1.route.path.count, $0.route.match) < ($0.route.path.count, $1.route.match) }
  }

  private static func asPatterns(_ rules: [Rule]) -> [Entry] {
    var (exact, prefixes): (Set<String>, Set<String>) = ([], [])
    let winners = rules.filter { $0.isExact ? exact.insert($0.path).inserted : prefixes.insert($0.path).inserted }
    var entries: [Entry] = []
    for rule in winners {
      if let below = rule.below { entries.append(below) }
      // If an `Exact` and a prefix rule have the same path, the `Exact` rule gets the path without the trailing slash.
      // For `/`, the prefix rule wins.
      let yields =
        rule.isExact ? rule.path == "/" && prefixes.contains("/") : rule.below != nil && exact.contains(rule.path)
      if !yields, let route = rule.written { entries.append((route, rule.target)) }
    }
    // Longest path first, then in reverse lexicographic order: `/admin` comes before `/?(.*)`.
    return entries.sorted {
      let (left, right) = ($0.route.path, $1.route.path)
      return left.count == right.count ? right.lexicographicallyPrecedes(left) : left.count > right.count
    }
  }
}

extension IngressView.Path {
  /// The path without the `*` of a trailing `/*`, which manifests for cloud load balancers use.
  var pathWithoutGlob: String {
    type != "Exact" && type != "Prefix" && path.hasSuffix("/*") ? String(path.dropLast()) : path
  }
}
