import Foundation

/// What ingress-nginx does with a request. It shares no code with the product, not even for regular expressions.
///
/// Sources: ingress-nginx's "Ingress Path Matching" and "Annotations", and nginx's `location`. They don't say how path
/// types become locations, nor the order of equally long ones: there the model follows the controller's source.
struct NginxModel {
  struct Manifest {
    var name: String
    var host: String
    var paths: [(path: String, type: String)]
    var notes: [String: String]
    var hasDefaultBackend = false

    var isCanary: Bool { ["true", "True"].contains(notes["canary"]) }

    func usesRegex(_ path: String) -> Bool { notes["use-regex"] == "true" || notes["rewrite-target"] ?? path != path }

    /// For a client without credentials.
    func refuses(_ client: String) -> Bool {
      if let allowed = notes["whitelist-source-range"] ?? notes["allowlist-source-range"], allowed != client {
        return true
      }
      return ["", client].contains(notes["denylist-source-range"]) || notes["rewrite-target"]?.hasPrefix("http") == true
        || ["permanent-redirect", "temporal-redirect", "auth-url", "auth-type"].contains { notes[$0] != nil }
    }
  }

  enum Answer: Equatable {
    case refused
    case defaultBackend
    case backend(of: String)
  }

  private struct Location {
    var path: String
    var isExact: Bool
    var owner: Manifest
  }

  /// The Ingresses of the one server block that gets the host's requests.
  let server: [Manifest]
  private var locations: [Location] = []
  /// One for each location, on a server with regular expressions.
  private var expressions: [NSRegularExpression]?

  /// - Parameter manifests: the oldest first.
  init(_ manifests: [Manifest], host: String) throws {
    let servers = Dictionary(grouping: manifests.filter { !$0.isCanary }, by: \.host)
    server = servers[host] ?? servers["*" + host.drop { $0 != "." }] ?? servers[""] ?? []
    var rules: [Location] = []
    for owner in server {
      for (path, type) in owner.paths where !rules.contains(where: { ($0.path, $0.isExact) == (path, type == "Exact") })
      {
        let rule = Location(path: path, isExact: type == "Exact", owner: owner)
        rules.insert(rule, at: path == "/" && !rule.isExact ? 0 : rules.count)
      }
    }
    for rule in rules {
      if rule.isExact || rule.path == "/" || rule.owner.usesRegex(rule.path) {
        locations.append(rule)
        continue
      }
      locations.append(Location(path: rule.path + "/", isExact: false, owner: rule.owner))
      if !rules.contains(where: { $0.isExact && $0.path == rule.path }) {
        locations.append(Location(path: rule.path, isExact: true, owner: rule.owner))
      }
    }
    locations.sort { ($0.path.count, $0.path) > ($1.path.count, $1.path) }
    if server.contains(where: { $0.paths.map(\.path).contains(where: $0.usesRegex) }) {
      expressions = try locations.map { try NSRegularExpression(pattern: "^" + $0.path, options: .caseInsensitive) }
    }
  }

  /// - Parameter uri: decoded, with merged slashes and without dot segments.
  func answer(_ uri: String, from client: String) -> Answer {
    if server.contains(where: { $0.notes["auth-tls-secret"] != nil || uri == "/" && $0.notes["app-root"] != nil }) {
      return .refused
    }
    guard let owner = location(uri)?.owner else {
      return server.first.map { $0.hasDefaultBackend && $0.refuses(client) } == true ? .refused : .defaultBackend
    }
    return owner.refuses(client) ? .refused : .backend(of: owner.name)
  }

  private func location(_ uri: String) -> Location? {
    guard let expressions else {
      return locations.first { $0.isExact && $0.path == uri }
        ?? locations.first { !$0.isExact && uri.hasPrefix($0.path) }
    }
    let whole = NSRange(location: 0, length: uri.utf16.count)
    return expressions.firstIndex { $0.firstMatch(in: uri, range: whole) != nil }.map { locations[$0] }
  }
}
