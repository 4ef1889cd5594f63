import Patterns
import Primitives

/// One event loop's form of a `RouteChange.Target`.
final class Destination {
  let service: Service
  let policy: RoutePolicy?
  fileprivate let pattern: BytePattern?
  fileprivate let enablesPatterns: Bool

  init(_ target: RouteChange.Target, service: Service) {
    (self.service, policy, pattern, enablesPatterns) = (service, target.policy, target.pattern, target.enablesPatterns)
  }
}

/// One event loop's routes, in the form that matches borrowed bytes. Pure.
///
/// The rules of the request's own host come first, then those of its wildcard, then those without a host; only then the
/// default backends, in the same order. Within a host the longest path wins, and of equal ones the exact.
/// Source: Kubernetes, "Ingress".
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

    func precedes(_ route: RouteChange.Route) -> Bool {
      // The root is one character long, however it is matched.
      let own = (match == .wholeHost ? Int.min : -max(bytes.count, 1), match)
      let other = (route.match == .wholeHost ? Int.min : -max(route.path.count, 1), route.match)
      return own == other ? bytes.lexicographicallyPrecedes(route.path) : own < other
    }
  }

  private final class Site {
    /// A wildcard's starts with its dot.
    let name: [UInt8]
    /// In the order of precedence.
    var paths: [Path] = []
    var fallback: Destination?
    /// How many of the paths enable patterns.
    var patternUsers: Int = 0

    init(name: [UInt8]) { self.name = name }
  }

  private let anyHost = Site(name: [])
  /// The sites that have a route, by the hash of their names.
  private var buckets: [UInt64: [Site]] = [:]

  /// Adds a route, changes it, or removes it for nil.
  mutating func lead(_ route: RouteChange.Route, to destination: Destination?) {
    let name = Array(route.host.utf8.drop { $0 == UInt8(ascii: "*") })
    let (known, hash) = name.withUnsafeBytes { (name.isEmpty ? anyHost : self.site($0), Self.hash($0)) }
    let site = known ?? Site(name: name)
    if known == nil { buckets[hash, default: []].append(site) }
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
    guard site.paths.isEmpty, site.fallback == nil else { return }
    buckets[hash]?.removeAll { $0 === site }
    if buckets[hash]?.isEmpty == true { buckets[hash] = nil }
  }

  /// - Parameters:
  ///   - host: from `host(in:)`.
  ///   - path: from `RequestPath`.
  func destination(host: Bytes, path: Bytes) throws(Refusal) -> Destination? {
    var budget = ProxyLimits.patternSteps
    let own = site(host)
    if let own, let found = try find(path, in: own, &budget) { return found }
    let wildcard = host.firstIndex(of: UInt8(ascii: ".")).flatMap { site(host.part($0, host.count)) }
    if let wildcard, let found = try find(path, in: wildcard, &budget) { return found }
    return try find(path, in: anyHost, &budget) ?? own?.fallback ?? wildcard?.fallback ?? anyHost.fallback
  }

  /// The same for a target that had to be normalized to `path`.
  ///
  /// Many servers decode `%2F`, so `/admin%2Fusers` must not pass by a public `/` while `/admin` is protected.
  func destination(host: Bytes, path: [UInt8], of target: Bytes) throws(Refusal) -> Destination? {
    func find(_ path: [UInt8]) throws(Refusal) -> Destination? {
      try path.withUnsafeBufferPointer { path throws(Refusal) in try destination(host: host, path: Bytes(path)) }
    }
    let found = try find(path)
    if let other = try RequestPath.withDecodedSlashes(target), let protection = try find(other)?.policy?.protection,
      protection != found?.policy?.protection
    {
      throw .badRequest
    }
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

  private func findByPattern(_ path: Bytes, in site: Site, _ budget: inout Int) throws(Refusal) -> Destination? {
    do {
      return try site.paths.first { candidate in
        if candidate.match == .pattern {
          return try candidate.destination.pattern?.groups(in: path, budget: &budget) != nil
        }
        return !candidate.destination.enablesPatterns && candidate.matches(path, ignoresCase: true)
      }?.destination
    } catch {
      throw .pathTooLong
    }
  }

  private func site(_ name: Bytes) -> Site? {
    buckets[Self.hash(name)]?.first { $0.name.elementsEqual(name) { $0 == $1.lowercased } }
  }

  /// FNV-1a of the name in lower case. Clients only look up, so they can't make buckets long.
  private static func hash(_ name: Bytes) -> UInt64 {
    name.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1.lowercased)) &* 0x100_0000_01B3 }
  }
}
