/// Decides in which order name servers are asked. One that hasn't answered comes last until it answers a probe.
struct UpstreamHealth<Server: Hashable> {
  private static var probeInterval: Duration { .milliseconds(500) }

  /// For each server that is down, the earliest time of its next probe. Only configured servers get here.
  private var down: [Server: Duration] = [:]

  /// The order for one query, and the servers to probe meanwhile. Without queries there are no probes.
  mutating func plan(_ servers: [Server], now: Duration) -> (order: [Server], probes: [Server]) {
    let probes = servers.filter { down[$0].map { $0 <= now } ?? false }
    for server in probes { down[server] = now + Self.probeInterval }
    return (servers.filter { down[$0] == nil } + servers.filter { down[$0] != nil }, probes)
  }

  /// - Returns: whether the server's state has changed.
  mutating func record(_ server: Server, hasAnswered: Bool) -> Bool {
    guard hasAnswered == (down[server] != nil) else { return false }
    down[server] = hasAnswered ? nil : .zero
    return true
  }
}
