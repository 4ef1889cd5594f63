import KubeAPI
import Primitives

/// The address that one of the control-plane machines holds. Their `martlet up` names it on their Nodes.
enum VirtualIP {
  /// Nil unless the node may hold it. A worker can write the annotation, but not the label.
  static func of(_ node: NodeView) -> String? {
    guard node.isControlPlane else { return nil }
    return node.annotations[NodeView.virtualIPKey].string.flatMap { IPAddress($0) }?.description
  }

  /// The addresses to publish for something that these nodes serve: the virtual IP replaces those of its family.
  static func replacing(_ addresses: [String], of nodes: [NodeView]) -> [String] {
    guard let virtual = nodes.compactMap(of).min(),
      case let others = addresses.filter({ IPAddress.isV4($0) != IPAddress.isV4(virtual) }),
      others.count < addresses.count
    else { return addresses }
    return [virtual] + others
  }
}
