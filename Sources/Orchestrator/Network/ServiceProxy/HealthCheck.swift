import KubeAPI
import Netfilter

/// What a node tells a load balancer that sends it only the clients of its own pods: how many it has.
///
/// Source: Kubernetes, `healthCheckNodePort` in "Create an External Load Balancer".
public struct HealthCheck: Sendable, Equatable {
  /// The port of the node at which load balancers ask.
  public let port: Int
  public let namespace: String
  public let name: String
  /// The service's pods on this node that are ready.
  public let endpoints: Int
  /// Whether the service has an IPv6 address, so that load balancers may ask by IPv6.
  public let hasV6: Bool

  /// Nil for a service that wants none.
  init?(_ service: Value, _ slices: [Value], node: String) {
    guard let port = service["spec"]["healthCheckNodePort"].int, (1...65_535).contains(port),
      !RuleSet.isAnothers(service)
    else { return nil }
    self.port = port
    namespace = service["metadata"]["namespace"].string ?? ""
    name = service["metadata"]["name"].string ?? ""
    // A pod that lacks the service's named ports is listed in a slice without ports, and gets no traffic.
    let own = slices.filter { !$0["ports"].isEmpty }.flatMap { $0["endpoints"].elements }.filter {
      $0["nodeName"].string == node && $0["conditions"]["ready"] != false
    }
    // A dual-stack pod is an endpoint in each family.
    let addresses = Set(own.compactMap { $0["addresses"].strings.first })
    endpoints = Dictionary(grouping: addresses, by: IPFamily.init(of:)).values.map(\.count).max() ?? 0
    hasV6 = service["spec"]["clusterIPs"].strings.contains { IPFamily(of: $0) == .v6 }
  }

  /// The answer, as kube-proxy gives it.
  public var answer: Value {
    [
      "service": ["namespace": Value(namespace), "name": Value(name)], "localEndpoints": Value(endpoints),
      "serviceProxyHealthy": true,
    ]
  }

  /// The response of a proxy with that health. A proxy that can't update its rules must get no traffic.
  package func answer(_ health: ProxyHealth, now: Timestamp) -> (status: Int, body: Value) {
    var body: Value = answer
    body["serviceProxyHealthy"] = Value(health.isCurrent(at: now))
    return (endpoints > 0 && health.isCurrent(at: now) ? 200 : 503, body)
  }
}
