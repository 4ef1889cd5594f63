import NodeNetwork
import Primitives

/// The nodes that don't answer this node's probes, and which endpoints are on them. Pure.
struct UnreachableNodes: Equatable, Sendable {
  var names: Set<String> = []
  /// Their addresses and pod CIDRs, for endpoints that name no node, such as the API servers.
  var networks: [CIDR] = []

  /// - Parameter node: the endpoint's `nodeName`; empty for none.
  func hosts(_ address: String, node: String) -> Bool {
    guard node.isEmpty else { return names.contains(node) }
    guard !networks.isEmpty, let address = IPAddress(address) else { return false }
    return networks.contains { $0.contains(address) }
  }
}

extension UnreachableNodes {
  init(_ names: Set<String>, paths: [PathReport.Path]) {
    self.names = names
    // The Node object of a replaced machine may still have its successor's address.
    let answering = Set(paths.filter { !names.contains($0.node) }.map(\.address))
    for path in paths where names.contains(path.node) {
      if let pods = CIDR(path.podCIDR) { networks.append(pods) }
      if !answering.contains(path.address), let host = IPAddress(path.address) { networks.append(CIDR(host: host)) }
    }
  }
}
