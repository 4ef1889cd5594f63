import NIOCore

/// One event loop's routes, with the services and endpoints that they lead to.
struct Routes {
  private struct EndpointKey: Hashable {
    var address: RouteChange.Address
    var isTLS: Bool
  }

  private(set) var router: Router = Router()
  /// By name, each with the keys of its endpoints.
  private var services: [String: (service: Service, keys: [EndpointKey])] = [:]
  /// Services share an endpoint and its connections. `users` counts the services that list it.
  private var endpoints: [EndpointKey: (endpoint: Endpoint, users: Int)] = [:]
  /// The nodes that don't answer this node's probes.
  var lostNodes: Set<String> = [] {
    didSet { for (service, _) in services.values { service.use(service.listed, lostNodes: lostNodes) } }
  }

  mutating func apply(_ change: RouteChange) {
    // Released last: an endpoint that moves from one service to another keeps its connections.
    var released: [EndpointKey] = []
    for (name, backend) in change.backends {
      let service = services[name]?.service ?? Service(name: name)
      let keys = backend.endpoints.map { EndpointKey(address: $0, isTLS: backend.isTLS) }
      service.isHTTP2 = backend.isHTTP2
      service.use(keys.compactMap { retain($0) }, lostNodes: lostNodes)
      released += services.updateValue((service, keys), forKey: name)?.keys ?? []
    }
    for name in change.removedBackends {
      guard let removed = services.removeValue(forKey: name) else { continue }
      removed.service.use([], lostNodes: [])
      released += removed.keys
    }
    for (route, target) in change.routes { router.lead(route, to: destination(target)) }
    for (host, locations) in change.locations {
      router.setLocations(locations.map { ($0.route, destination($0.target)) }, of: host)
    }
    for host in change.removedLocations { router.setLocations(nil, of: host) }
    for route in change.removedRoutes { router.lead(route, to: nil) }
    for key in released {
      endpoints[key]?.users -= 1
      if endpoints[key]?.users == 0 { endpoints.removeValue(forKey: key)?.endpoint.retire() }
    }
  }

  private func destination(_ target: RouteChange.Target) -> Destination {
    Destination(target, service: services[target.backend]?.service ?? Service(name: target.backend))
  }

  /// Nil for an address that is no IP address.
  private mutating func retain(_ key: EndpointKey) -> Endpoint? {
    if endpoints[key] == nil, let address = try? SocketAddress(ipAddress: key.address.ip, port: key.address.port) {
      endpoints[key] = (Endpoint(address: address, node: key.address.node, isTLS: key.isTLS), 0)
    }
    endpoints[key]?.users += 1
    return endpoints[key]?.endpoint
  }
}
