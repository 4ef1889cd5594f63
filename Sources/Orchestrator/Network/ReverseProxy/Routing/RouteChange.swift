import Patterns

/// An incremental change to the routing table. The cost of applying it depends on its own size, not on the total number
/// of routes.
public struct RouteChange: Sendable {
  /// How a route's path is compared with a request's. Among paths of one length, the order here is the precedence.
  public enum PathMatch: Sendable, Comparable {
    /// Every path, and before all other routes of the host.
    case wholeHost
    case exact
    /// By characters. It is the literal start of a longer pattern, so it comes before a prefix of its length.
    case patternStart
    /// By whole segments: `/a` matches `/a` and `/a/b`, and not `/ab`.
    case segments
    /// By characters: `/a` matches `/ab` too.
    case characters
    /// By `Target.pattern`, and only on a host that has patterns enabled. Its length is that of the source.
    case pattern
    /// The host's default backend, for requests that no other route matches.
    case fallback
  }

  /// A set of requests. Two spellings of one path make equal routes.
  public struct Route: Sendable, Hashable {
    /// In lower case. `*.example.com` matches one label; empty matches every host.
    let host: String
    /// As `RequestPath` makes it.
    public let path: [UInt8]
    public let match: PathMatch

    /// Nil if no request can have the path.
    public init?(host: String, path: String = "/", match: PathMatch) {
      guard var bytes = match == .pattern ? Array(path.utf8) : RequestPath.comparable(path) else { return nil }
      if match == .segments, bytes.last == .slash { bytes.removeLast() }
      self.host = host
      self.path = bytes
      self.match = match
    }
  }

  /// Where a route leads.
  public struct Target: Sendable {
    /// The backend's name.
    public var backend: String
    public var policy: RoutePolicy?
    /// For a `pattern` route.
    public var pattern: BytePattern?
    /// Enables patterns for all routes of the host, and makes the literal ones ignore case. A literal route that has
    /// this set is only a placeholder for the corresponding `pattern` route, and matches nothing.
    public var enablesPatterns: Bool = false
    /// A host's default backend comes before other owners' rules for a wildcard or for all hosts.
    public var owner: String = ""

    public init(backend: String) { self.backend = backend }
  }

  /// An entry of a host's second routing table, in which the first match counts. See `Router`.
  public struct Location: Sendable {
    let route: Route
    let target: Target

    /// A `pattern` route without `Target.pattern` matches by characters in any case, and its dots match any byte.
    public init(_ route: Route, _ target: Target) { (self.route, self.target) = (route, target) }
  }

  public struct Address: Sendable, Hashable {
    public var ip: String
    public var port: Int
    /// Empty if it is unknown.
    public var node: String

    public init(ip: String, port: Int, node: String = "") {
      self.node = node
      self.ip = ip
      self.port = port
    }
  }

  /// A group of interchangeable endpoints, and the protocol that they speak.
  public struct Backend: Sendable, Equatable {
    public var endpoints: [Address]
    public var isTLS: Bool
    public var isHTTP2: Bool

    public init(endpoints: [Address] = [], isTLS: Bool = false, isHTTP2: Bool = false) {
      self.endpoints = endpoints
      self.isTLS = isTLS
      self.isHTTP2 = isHTTP2
    }
  }

  /// New and changed routes.
  public var routes: [Route: Target] = [:]
  public var removedRoutes: [Route] = []
  /// By host, all its locations.
  public var locations: [String: [Location]] = [:]
  /// Hosts that have no second table any more.
  public var removedLocations: [String] = []
  /// New and changed backends, by name.
  public var backends: [String: Backend] = [:]
  /// No route leads to them any more.
  public var removedBackends: [String] = []

  public init() {}

  /// How many routes, tables of locations and backends it names.
  public var count: Int {
    routes.count + removedRoutes.count + locations.count + removedLocations.count + backends.count
      + removedBackends.count
  }
}
