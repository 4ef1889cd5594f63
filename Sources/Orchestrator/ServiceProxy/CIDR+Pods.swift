import KubeAPI
import Primitives

/// A node's block of pod addresses, as its agent divides it: the first is the gateway, the last is nobody's.
extension CIDR {
  /// Nil for a node that has no IPv4 block, or one without room for a pod.
  init?(podsOf node: Value) {
    guard let block = node["spec"]["podCIDR"].string.flatMap({ CIDR(pool: $0) }), !block.isV6 else { return nil }
    self = block
  }

  /// Where the node is its pods' router and name server.
  var gateway: UInt32 { self[1].v4Number }
  var pods: ClosedRange<UInt32> { self[2].v4Number...(last.v4Number - 1) }

  /// Nil for a block of IPv6.
  var ipv4Range: ClosedRange<UInt32>? { isV6 ? nil : first.v4Number...last.v4Number }
}
