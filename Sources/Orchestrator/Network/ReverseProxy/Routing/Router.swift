import Patterns
import Primitives

/// One event loop's form of a `RouteChange.Target`.
final class Destination {
  /// How restrictive a route's access control is.
  fileprivate enum Strictness: Comparable {
    case open
    /// It has a policy, but admits every client.
    case limited
    case protected
    case closed
  }

  let service: Service
  let policy: RoutePolicy?
  fileprivate let pattern: BytePattern?
  fileprivate let enablesPatterns: Bool
  fileprivate let strictness: Strictness
  fileprivate let owner: String

  init(_ target: RouteChange.Target, service: Service) {
    (self.service, policy, pattern, enablesPatterns) = (service, target.policy, target.pattern, target.enablesPatterns)
    owner = target.owner
    strictness =
      target.policy.map { $0.protection == nil ? .limited : $0.filter == nil ? .closed : .protected } ?? .open
  }
}

/// One event loop's routes, in the form that matches borrowed bytes. Pure.
///
/// The rules of the request's own host come first, then those of its wildcard, then those without a host; only then the
/// default backends, in the same order. Within a host the longest path wins, and of equal ones the exact.
/// Source: Kubernetes, "Ingress".
///
/// A host may also have **locations**: its rules as another proxy reads them. Where the two readings lead a request to
/// different rules, the stricter rule gets it, so neither reading leads around a protection. Such a host uses no rules
/// of other hosts, and a path without a location goes to the default backend.
struct Router {
  private struct Path {
    var bytes: [UInt8]
    var match: RouteChange.PathMatch
    var destination: Destination

    @inline(__always)
    func matches(_ path: Bytes, ignoresCase: Bool = false) -> Bool {
      guard path.count >= bytes.count else { return false }
      for index in bytes.indices where bytes[index] != path[index] {
        guard ignoresCase, bytes[index].lowercased == path[index].lowercased else { return false }
      }
      switch match {
      case .exact: return path.count == bytes.count
      case .segments: return path.count == bytes.count || path[bytes.count] == .slash
      case .characters, .patternStart, .wholeHost, .fallback: return true
      case .pattern: return false
      }
    }

    /// For an expression whose only special character is the dot.
    func matchesAsPattern(_ path: Bytes) -> Bool {
      path.count >= bytes.count
        && bytes.indices.allSatisfy { bytes[$0].lowercased == path[$0].lowercased || bytes[$0] == UInt8(ascii: ".") }
    }

    func precedes(_ route: RouteChange.Route) -> Bool {
      // The root is one character long, however it is matched.
      let own = (match == .wholeHost ? Int.min : -max(bytes.count, 1), match)
      let other = (route.match == .wholeHost ? Int.min : -max(route.path.count, 1), route.match)
      return own == other ? bytes.lexicographicallyPrecedes(route.path) : own < other
    }
  }

  private final class Site {
    /// The host name. For a wildcard host, the name starts at the dot after `*`.
    let name: [UInt8]
    /// In the order of precedence.
    var paths: [Path] = []
    var fallback: Destination?
    var locations: [Path]?
    /// How many of the paths enable patterns.
    var patternUsers: Int = 0

    init(name: [UInt8]) { self.name = name }
  }

  private let anyHost = Site(name: [])
  /// The sites that have a route, by the hash of their names.
  private var buckets: [UInt64: [Site]] = [:]

  /// Adds or changes a route, or removes it if `destination` is nil.
  mutating func lead(_ route: RouteChange.Route, to destination: Destination?) {
    let site = makeSite(route.host)
    defer { removeIfEmpty(site) }
    if route.match == .fallback {
      site.fallback = destination
    } else {
      let place = site.paths.partitioningIndex { !$0.precedes(route) }
      let isThere =
        place < site.paths.count && (site.paths[place].bytes, site.paths[place].match) == (route.path, route.match)
      if isThere, site.paths[place].destination.enablesPatterns { site.patternUsers -= 1 }
      if destination?.enablesPatterns == true { site.patternUsers += 1 }
      let path = destination.map { [Path(bytes: route.path, match: route.match, destination: $0)] } ?? []
      site.paths.replaceSubrange(place..<place + (isThere ? 1 : 0), with: path)
    }
  }

  mutating func setLocations(_ locations: [(RouteChange.Route, Destination)]?, of host: String) {
    let site = makeSite(host)
    site.locations = locations?.map { Path(bytes: $0.path, match: $0.match, destination: $1) }
    removeIfEmpty(site)
  }

  private mutating func makeSite(_ host: String) -> Site {
    let name = Array(host.utf8.drop { $0 == UInt8(ascii: "*") })
    if let known = name.isEmpty ? anyHost : name.withUnsafeBytes({ self.site($0) }) { return known }
    let site = Site(name: name)
    buckets[name.withUnsafeBytes(Self.hash), default: []].append(site)
    return site
  }

  private mutating func removeIfEmpty(_ site: Site) {
    guard site.paths.isEmpty, site.fallback == nil, site.locations == nil else { return }
    let hash = site.name.withUnsafeBytes(Self.hash)
    buckets[hash]?.removeAll { $0 === site }
    if buckets[hash]?.isEmpty == true { buckets[hash] = nil }
  }

  /// - Parameters:
  ///   - host: from `host(in:)`.
  ///   - path: from `RequestPath`.
  func destination(host: Bytes, path: Bytes) throws(Refusal) -> Destination? {
    var budget = ProxyLimits.patternSteps
    let own = site(host)
    if let own, own.locations == nil, let found = try find(path, in: own, &budget) { return found }
    var wildcard: Site? { host.firstIndex(of: UInt8(ascii: ".")).flatMap { site(host.part($0, host.count)) } }
    var fallback: Destination? { own?.fallback ?? wildcard?.fallback ?? anyHost.fallback }
    if let own, own.locations != nil { return try findStricter(path, in: own, else: fallback, &budget) }
    // A rule for many hosts must not take the requests of another owner's default backend.
    func choose(_ found: Destination?, or nearer: Destination?) -> Destination? {
      guard let found, let nearer, found.owner != nearer.owner else { return found }
      return nearer
    }
    if let wildcard = wildcard {
      if wildcard.locations != nil {
        return choose(try findStricter(path, in: wildcard, else: fallback, &budget), or: own?.fallback)
      }
      if let found = try find(path, in: wildcard, &budget) { return choose(found, or: own?.fallback) }
    }
    let nearer = own?.fallback ?? wildcard?.fallback
    if anyHost.locations != nil {
      return choose(try findStricter(path, in: anyHost, else: fallback, &budget), or: nearer)
    }
    return choose(try find(path, in: anyHost, &budget), or: nearer) ?? fallback
  }

  /// Finds the destination of a target that had to be normalized to `path`.
  ///
  /// Many servers decode `%2F`, so `/admin%2Fusers` must not get through a public `/` while `/admin` is protected, and
  /// `/files/a%2Fb` must not get through `/files/[^/]+$`.
  func destination(host: Bytes, path: [UInt8], of target: Bytes) throws(Refusal) -> Destination? {
    func find(_ path: [UInt8]) throws(Refusal) -> Destination? {
      try path.withUnsafeBufferPointer { path throws(Refusal) in try destination(host: host, path: Bytes(path)) }
    }
    let found = try find(path)
    guard let decoded = try RequestPath.withDecodedSlashes(target) else { return found }
    let other = try find(decoded)
    if let protection = other?.policy?.protection, protection != found?.policy?.protection { throw .badRequest }
    if found?.pattern != nil, other?.service !== found?.service { throw .badRequest }
    return found
  }

  /// The name in a `Host` field, without its port and its final dot.
  static func host(in authority: Bytes) throws(Refusal) -> Bytes {
    guard authority.count <= ProxyLimits.authorityBytes, authority.first != UInt8(ascii: ".") else { throw .badRequest }
    var cursor = LineCursor(authority, allowsBareLineFeed: false)
    var name = Bytes.empty
    if authority.first == UInt8(ascii: "[") {
      _ = try cursor.skip(UInt8(ascii: "["))
      _ = cursor.take { $0.hexValue != nil || $0 == UInt8(ascii: ":") || $0 == UInt8(ascii: ".") }
      guard try cursor.skip(UInt8(ascii: "]")) else { throw .badRequest }
    } else {
      name = cursor.take {
        $0.lowercased &- 0x61 < 26 || $0.isDigit || $0 == UInt8(ascii: ".") || $0 == UInt8(ascii: "-")
          || $0 == UInt8(ascii: "_")
      }
    }
    if try cursor.skip(UInt8(ascii: ":")) { _ = cursor.take { $0.isDigit } }
    guard cursor.offset == authority.count else { throw .badRequest }
    return name.last == UInt8(ascii: ".") ? name.part(0, name.count - 1) : name
  }

  @inline(__always)
  private func find(_ path: Bytes, in site: Site, _ budget: inout Int) throws(Refusal) -> Destination? {
    if site.patternUsers > 0 { return try findByPattern(path, in: site, &budget) }
    for candidate in site.paths where candidate.matches(path) { return candidate.destination }
    return nil
  }

  /// - Parameter matched: the source of a pattern that is known to match.
  private func findByPattern(
    _ path: Bytes, in site: Site, matched: [UInt8]? = nil, _ budget: inout Int
  ) throws(Refusal) -> Destination? {
    for candidate in site.paths {
      let destination = candidate.destination
      if candidate.match == .pattern {
        guard let pattern = destination.pattern else { continue }
        if candidate.bytes == matched { return destination }
        if try Self.matches(path, pattern, &budget) { return destination }
      } else if !destination.enablesPatterns, candidate.matches(path, ignoresCase: true) {
        return destination
      }
    }
    return nil
  }

  private func findStricter(
    _ path: Bytes, in site: Site, else fallback: @autoclosure () -> Destination?, _ budget: inout Int
  ) throws(Refusal) -> Destination? {
    let location = try location(of: path, in: site, &budget)
    let matched = location?.match == .pattern ? location?.bytes : nil
    let own: Destination? =
      if site.patternUsers > 0 { try findByPattern(path, in: site, matched: matched, &budget) } else {
        try find(path, in: site, &budget)
      }
    guard let other = location?.destination else {
      // The default backend may be the application that `own` protects.
      return own?.strictness == .closed ? own : own?.strictness == .protected ? nil : fallback()
    }
    guard let own = own ?? fallback() else { return other.strictness >= .protected ? other : nil }
    return other.strictness >= max(own.strictness, .limited) ? other : own
  }

  private func location(of path: Bytes, in site: Site, _ budget: inout Int) throws(Refusal) -> Path? {
    for candidate in site.locations ?? [] {
      if candidate.match != .pattern {
        if candidate.matches(path) { return candidate }
      } else if let pattern = candidate.destination.pattern {
        if try Self.matches(path, pattern, &budget) { return candidate }
      } else if candidate.matchesAsPattern(path) {
        return candidate
      }
    }
    return nil
  }

  private static func matches(_ path: Bytes, _ pattern: BytePattern, _ budget: inout Int) throws(Refusal) -> Bool {
    // For PCRE, and so for many backends, `/admin$` matches `/admin%0A`.
    guard path.last != .lineFeed else { throw .badRequest }
    do { return try pattern.groups(in: path, budget: &budget) != nil } catch { throw .pathTooLong }
  }

  private func site(_ name: Bytes) -> Site? {
    buckets[Self.hash(name)]?.first { $0.name.elementsEqual(name) { $0 == $1.lowercased } }
  }

  /// FNV-1a of the name in lower case. Clients only look up, so they can't make buckets long.
  private static func hash(_ name: Bytes) -> UInt64 {
    name.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1.lowercased)) &* 0x100_0000_01B3 }
  }
}
