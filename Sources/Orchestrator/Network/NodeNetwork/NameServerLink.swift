import KubeAPI
import Linux
import Primitives

/// The address of cluster DNS on a node whose pods are connected by CNI plug-ins.
///
/// Such a node owns no address of the pod range, and on its own address the resolver would be open to its whole
/// network. So every node takes the network address of the Service range, which no Service can get. Pods reach it by
/// their default route, with any service proxy or none. Unlike a link-local address it may be an endpoint of `kube-dns`.
public enum NameServerLink {
  /// Calico doesn't take a link named `dummy…` for the node's uplink, and Cilium still counts its address as local.
  public static let name: String = "dummy-martlet"
  private static let annotation: String = "martlet.io/cluster-dns"

  /// The cluster DNS address that a Node with CNI plug-ins has announced; nil for other Nodes.
  public static func address(of node: Value) -> IPAddress? {
    node["metadata"]["annotations"][annotation].string.flatMap { IPAddress($0) }
  }

  /// The merge patch that announces an address, or removes it for nil. An address also clears the path and witness
  /// annotations, because a node with CNI plug-ins keeps no paths and is not a witness.
  public static func patch(announcing address: IPAddress?) -> Value {
    var annotations: Value = [:]
    annotations.set(annotation, to: Value(address?.description))
    for key in [PathOptions.annotation, NodeView.unreachableKey] where address != nil {
      annotations.set(key, to: .null)
    }
    return ["metadata": ["annotations": annotations]]
  }

  /// - Parameter services: the primary family first.
  public static func create(services: [CIDR]) throws {
    var socket = try RouteSocket()
    // A bridge without ports needs no further kernel module.
    if RouteSocket.index(of: name) == nil { try socket.createBridge(name) }
    guard let index = RouteSocket.index(of: name), let address = services.first?.first else { return }
    try socket.setUp(index)
    try socket.addAddress(address, prefixLength: address.bitWidth, to: index, isDeprecated: address.isV6)
    // Without a default route the node's own connections to Services would fail before the proxy's rules see them.
    for range in services where Machine.address(toward: range[1]) == nil { try socket.addRoute(to: range, out: index) }
  }

  public static func remove() throws {
    var socket = try RouteSocket()
    try socket.delete(name)
  }
}
