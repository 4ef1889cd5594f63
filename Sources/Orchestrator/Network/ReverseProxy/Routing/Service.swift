import NIOCore

/// One event loop's view of a backend. It lasts through changes of the table, so a retry finds the newest endpoints.
final class Service {
  let name: String
  /// All of the backend's endpoints.
  private(set) var listed: [Endpoint] = []
  /// The endpoints on reachable nodes. If there are none, all endpoints, because the probes may be wrong.
  private(set) var endpoints: [Endpoint] = []
  private(set) var hasReachableEndpoint: Bool = false
  var isHTTP2 = false
  private var cursor = 0

  init(name: String) { self.name = name }

  func use(_ all: [Endpoint], lostNodes: Set<String>) {
    let reachable = lostNodes.isEmpty ? all : all.filter { !lostNodes.contains($0.node) }
    (listed, endpoints, hasReachableEndpoint) = (all, reachable.isEmpty ? all : reachable, !reachable.isEmpty)
  }

  /// The next endpoint in turn. Those that could not be reached lately come last.
  func pick(except tried: [Endpoint], now: Int) -> Endpoint? {
    var avoided: Endpoint?
    for _ in endpoints.indices {
      cursor = cursor + 1 < endpoints.count ? cursor + 1 : 0
      let endpoint = endpoints[cursor]
      if tried.contains(where: { $0 === endpoint }) { continue }
      guard let until = endpoint.avoidedUntil else { return endpoint }
      if until <= now {
        // Only this request tests whether the endpoint has recovered; other requests keep avoiding it.
        endpoint.avoidedUntil = now + ProxyLimits.avoidSeconds
        return endpoint
      }
      avoided = avoided ?? endpoint
    }
    if avoided != nil { cursor = (cursor + 1) % endpoints.count }
    return avoided
  }
}

/// A pod's port, and one event loop's connections to it.
final class Endpoint {
  let address: SocketAddress
  let node: String
  let isTLS: Bool
  /// Set while it counts as unreachable, in `ProxyLoop.now`.
  var avoidedUntil: Int?
  /// No backend lists it any more: its connections end with their requests.
  private(set) var isRetired = false
  /// Idle connections, with the most recently used last. That one is the least likely to be closed by the pod.
  var idle: [HTTP1Backend] = []
  var shared: [HTTP2Backend] = []

  init(address: SocketAddress, node: String, isTLS: Bool) {
    self.node = node
    self.address = address
    self.isTLS = isTLS
  }

  /// Finds or begins a connection for an exchange.
  ///
  /// - Parameter isFresh: passes over idle HTTP/1.1 connections.
  func attach(_ exchange: Exchange, isHTTP2: Bool, isFresh: Bool, on loop: ProxyLoop) -> any BackendSide {
    guard isHTTP2 else {
      let connection = (isFresh ? nil : idle.popLast()) ?? HTTP1Backend(to: self, on: loop)
      connection.attach(exchange)
      return connection
    }
    if let connection = shared.first(where: \.hasRoom) { return connection.attach(exchange) }
    let connection = HTTP2Backend(to: self, on: loop)
    shared.append(connection)
    return connection.attach(exchange)
  }

  func closeIdle() {
    while let connection = idle.popLast() { connection.close() }
  }

  func retire() {
    isRetired = true
    closeIdle()
  }
}
