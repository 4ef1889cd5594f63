import KubeAPI
import NodeNetwork
import Primitives

/// What network policies see of a node: the source addresses that its own and masqueraded traffic may have.
struct PolicyNode: Equatable, Sendable {
  /// The source on a direct route.
  var addresses: [IPAddress]
  /// The source by VXLAN, and through a ClusterIP.
  var gateways: [IPAddress]
  /// The source of its Ingress controller, once all nodes are upgraded.
  var ingressSources: [IPAddress]
  /// Where its cluster DNS is, if not at its gateway. The same on all such nodes.
  var nameServer: IPAddress?

  init(_ node: Value) {
    addresses = node["status"]["addresses"].elements.filter { $0["type"] == "InternalIP" }
      .compactMap { IPAddress($0["address"].string ?? "") }
    gateways = CIDR.allAssigned(to: node).map(\.gateway) + NodeView(node).flannelAddresses
    ingressSources = BuiltInIngress.sources(on: NodeView(node))
    nameServer = NameServerLink.address(of: node)
  }
}
