import KubeAPI
import Netfilter
import Primitives

/// A node's pod CIDR, as its agent divides it: the first host address is the gateway, and the last address is unused.
extension CIDR {
  /// Nil for a node that has no block of that family, or one without room for a pod.
  init?(podsOf node: Value, _ family: IPFamily) {
    guard let block = Self.allAssigned(to: node).first(where: { IPFamily($0.address) == family }), block.size >= 4
    else { return nil }
    self = block
  }

  /// The address at which the node serves as its pods' router and name server.
  var gateway: IPAddress { self[1] }
  var pods: ClosedRange<IPAddress> { self[2]...last.previous }
  var range: ClosedRange<IPAddress> { first...last }
}
