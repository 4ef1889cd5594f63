import KubeAPI

/// The ports at which a node's machine listens for the cluster, as `6443/TCP`.
///
/// A Service's rules on one node also capture that node's packets to the others. So a port that one machine needs must
/// be kept from Services on all machines, and each Node publishes its ports.
public enum MachinePorts {
  /// `martlet up` lists the TCP ports of its parts here: `2379,2380,6443`.
  private static let annotation: String = "martlet.io/reserved-ports"

  public static func all(of node: Value) -> Set<String> {
    let listed = (node["metadata"]["annotations"][annotation].string ?? "").split(separator: ",").map { Int($0) }
    let tcp = (listed + [node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].int]).compactMap { $0 }
    return Set(tcp.map { "\($0)/TCP" } + [tunnel(of: node)].compactMap { $0 })
  }

  /// Nil for a node that never uses VXLAN. A node with CNI plug-ins has the default, as flannel and Cilium do.
  public static func tunnel(of node: Value) -> String? {
    let text = node["metadata"]["annotations"][PathOptions.annotation].string
    let options = text.flatMap { PathOptions(annotation: $0) } ?? PathOptions()
    return options.mode == .routes ? nil : "\(options.vxlanPort)/UDP"
  }

  /// The merge patch that publishes a machine's TCP ports on its Node.
  public static func patch(announcing ports: [Int]) -> Value {
    ["metadata": ["annotations": [annotation: Value(ports.map(String.init).joined(separator: ","))]]]
  }
}
