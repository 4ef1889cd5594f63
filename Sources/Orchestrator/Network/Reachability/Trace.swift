import KubeAPI

/// Why an Ingress or a Service can't be reached: each hop down to the pods, and the first broken one.
///
/// The trace judges objects and sends no packet. The core does no I/O: it looks objects up in `Readings`, which notes
/// those that it lacks. The shell reads them as the caller, and the core runs again until it lacks none: first the
/// Ingress, then its Services and Secrets, then their pods, then the policies. So the web UI and `martlet explain`
/// say the same, and neither can show what its caller may not read: such a hop is `unknown`.
public struct Trace: Sendable {
  enum Limits {
    /// Paths of an Ingress, or ports of a Service.
    static let routes: Int = 100
    /// The limit for a list of pods or nodes, which are large and mostly alike.
    static let podsOrNodes: Int = 200
    static let listed: Int = 1_000
    /// No further read begins once this many objects are held.
    static let objects: Int = 4_000
    /// The maximum number of names in one sentence.
    static let names: Int = 4
  }

  public enum Subject: String, Sendable {
    case service, ingress
  }

  struct Route: Sendable {
    let title: String
    let hops: [Hop]
  }

  /// The first route holds the hops that all other routes have in common at their start.
  let routes: [Route]

  /// - Parameters:
  ///   - client: the pod that calls a Service, as `NAME` or `NAMESPACE/NAME`; empty for any client.
  ///   - read: returns nil if the caller may not read the objects, and no object for one that doesn't exist.
  public static func follow(
    _ subject: Subject, _ name: String, in namespace: String, from client: String, now: Timestamp,
    read: @Sendable (ObjectRead) async throws -> [Value]?
  ) async throws -> Trace {
    let parts = client.isEmpty ? [] : client.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
    guard parts.isEmpty || subject == .service else {
      throw StatusError.badRequest("a client pod can be given only for a Service")
    }
    guard parts.count <= 2 else { throw StatusError.badRequest("give the client pod as NAME or NAMESPACE/NAME") }
    func require(_ resource: ObjectRead.Resource, _ name: String, in namespace: String) async throws -> Value {
      if let bad = [namespace, name].first(where: { !Names.subdomainProblems($0).isEmpty }) {
        throw StatusError.badRequest("\"\(bad.prefix(100))\" is not a valid name")
      }
      let named = GroupResource(group: resource.group, resource: resource.rawValue)
      guard let found = try await read(ObjectRead(resource: resource, namespace: namespace, name: name)) else {
        throw StatusError.forbidden(named, name: name, why: "you may not get \(resource) in namespace \(namespace)")
      }
      guard let object = found.first else { throw StatusError.notFound(named, name: name) }
      return object
    }
    let object = try await require(subject == .service ? .services : .ingresses, name, in: namespace)
    var source = PolicyHops.Source.anybody
    if let pod = parts.last {
      source = .pod(PodView(try await require(.pods, pod, in: parts.count == 2 ? parts[0] : namespace)))
    }
    let readings = Readings()
    while true {
      let routes =
        subject == .service
        ? ServiceHops(ServiceView(object), from: source, readings).routes
        : IngressHops(object, readings, now: now).routes
      if readings.missing.isEmpty { return Trace(routes: routes) }
      while let next = readings.missing.first { readings.record(try await read(next), for: next) }
    }
  }

  /// The routes of the first items, and one that says how many are left out.
  static func routes<Item>(of items: [Item], _ route: (Item) -> Route) -> [Route] {
    let routes = items.prefix(Limits.routes).map(route)
    guard items.count > Limits.routes else { return routes }
    let rest = Hop("Limit") { throw Unread(cause: "one trace follows at most \(Limits.routes) paths or ports") }
    return routes + [Route(title: "\(items.count - Limits.routes) more", hops: [rest])]
  }

  /// The first broken hop; else the first warning; else the first that is unknown.
  var verdict: Hop {
    let leads: [(Hop.State, String)] = [
      (.broken, "Broken at"), (.warning, "Check"), (.unknown, "No fault found up to"),
    ]
    for (state, lead) in leads {
      for (index, route) in routes.enumerated() {
        guard let hop = route.hops.first(where: { $0.state == state }) else { continue }
        return Hop("\(lead) \(hop.name)\(index == 0 ? "" : " (\(route.title))")") { hop }
      }
    }
    return Hop("No fault found") {
      Hop(.ok, "No request was sent: if requests fail, check that the program listens on its port at all addresses.")
    }
  }

  /// For the web UI.
  public var value: Value {
    [
      "verdict": verdict.value,
      "routes": .array(routes.map { ["title": Value($0.title), "hops": .array($0.hops.map(\.value))] }),
    ]
  }

  /// For a terminal.
  public var text: String {
    func padded(_ text: String, _ width: Int) -> String {
      text + String(repeating: " ", count: max(width - text.count, 1))
    }
    var lines: [String] = []
    for route in routes {
      lines.append(route.title)
      for hop in route.hops { lines.append("  \(padded(hop.state.rawValue, 9))\(padded(hop.name, 16))\(hop.text)") }
    }
    lines += ["", "\(verdict.name). \(verdict.text)"]
    // Paths and annotations are other users' text, and must not steer the terminal.
    return lines.map { String($0.unicodeScalars.filter { $0.properties.generalCategory != .control }) }
      .joined(separator: "\n")
  }
}
