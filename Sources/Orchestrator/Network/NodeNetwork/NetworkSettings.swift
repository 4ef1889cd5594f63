import Linux
import Primitives

/// What a node's pod network is made from.
public struct NetworkSettings: Sendable {
  /// Not flannel's 1, so that both can share a machine.
  static let vxlanID: UInt32 = 0x4D54

  var node: ClusterNode
  let bridge: String
  /// The node agent's directory.
  let directory: String
  /// The value of `--pod-mtu`; nil if the MTU is detected automatically.
  let podMTU: Int?

  public init(node: ClusterNode, bridge: String, directory: String, podMTU: Int?) {
    (self.node, self.bridge, self.directory, self.podMTU) = (node, bridge, directory, podMTU)
  }

  var options: PathOptions { node.options ?? PathOptions() }
  var tunnel: String { Self.tunnel(bridge: bridge) }
  static func tunnel(bridge: String) -> String { bridge.prefix(12) + "-vx" }

  /// Jumbo frames are used only where `--pod-mtu` asks for them.
  var linkMTU: Int {
    let usual = Machine.outboundMTU(alsoBy: node.addresses.first)
    guard podMTU != nil, let link = LocalAddresses.all().first(where: { $0.address == node.addresses.first })
    else { return Int(usual) }
    return Int(Machine.mtu(of: link.interface) ?? usual)
  }
}
