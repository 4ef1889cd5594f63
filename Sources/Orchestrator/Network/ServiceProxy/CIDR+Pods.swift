import KubeAPI
import Netfilter
import Primitives

/// A node's block of pod addresses, as its agent divides it: the first is the gateway, the last is nobody's.
extension CIDR {
  /// Nil for a node that has no block of that family, or one without room for a pod.
  init?(podsOf node: Value, _ family: IPFamily) {
    guard let block = Self.allAssigned(to: node).first(where: { IPFamily($0.address) == family }), block.size >= 4
    else { return nil }
    self = block
  }

  /// Where the node is its pods' router and name server.
  var gateway: IPAddress { self[1] }
  var pods: ClosedRange<IPAddress> { self[2]...last.previous }
  var range: ClosedRange<IPAddress> { first...last }
}
