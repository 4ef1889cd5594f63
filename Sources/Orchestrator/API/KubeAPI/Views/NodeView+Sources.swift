import Primitives

extension NodeView {
  /// The source addresses of what the node sends through flannel's tunnel; none without flannel. Other add-ons may give
  /// these addresses to pods.
  public var flannelAddresses: [IPAddress] {
    annotations.has("flannel.alpha.coreos.com/backend-type") ? CIDR.allAssigned(to: object).map(\.first) : []
  }
}
