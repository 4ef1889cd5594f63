import Primitives

/// A network that the machine is on or routes to. It would become unreachable if a cluster's range overlapped it.
public struct UsedNetwork: Equatable, Sendable, CustomStringConvertible {
  public enum Kind: String, Sendable {
    case subnet = "the subnet"
    case route = "the route to"
    case gateway = "the gateway"
    case nameServer = "the name server"
    case apiServer = "the API server"
  }

  public var kind: Kind
  public var block: CIDR
  /// The name of the network interface; empty if there is none.
  public var interface: String

  public init(_ kind: Kind, _ block: CIDR, on interface: String = "") {
    (self.kind, self.block, self.interface) = (kind, block.masked, interface)
  }

  public var description: String {
    "\(kind.rawValue) \(block.size == 1 ? "\(block.address)" : "\(block)")"
      + (interface.isEmpty ? "" : " on \(interface)")
  }

  /// A default route collides with nothing, nor do the large pieces into which VPNs cut it, such as 0.0.0.0/1.
  public func collides(with range: CIDR) -> Bool {
    block.overlaps(range) && (kind != .route || block.prefixLength >= (block.isV6 ? 16 : 8))
  }

  /// Whether this is a wider route, such as 10.0.0.0/8. Only the operator knows whether the range is in use behind it.
  func merelyCovers(_ range: CIDR) -> Bool { kind == .route && block.prefixLength < range.prefixLength }
}

extension [UsedNetwork] {
  /// The links that a CNI add-on has left in the cluster's ranges. They outlive the add-on until the next boot.
  public func leftoverLinks(in network: ClusterNetwork) -> [String] {
    let names = ["cni0", "flannel", "cilium_", "vxlan.calico", "vxlan-v6.calico", "kube-bridge", "weave"]
    let left = filter { names.contains(where: $0.interface.hasPrefix) && network.ranges.contains(where: $0.collides) }
    return Set(left.map(\.interface)).sorted()
  }

  /// Advice on deleting the leftover links; nil if there are none.
  public func leftoverRemedy(in network: ClusterNetwork) -> String? {
    let commands = leftoverLinks(in: network).map { "ip link delete \($0)" }.joined(separator: "; ")
    return commands.isEmpty ? nil : "unless a CNI add-on still runs here, remove the links that it left: \(commands)"
  }

  /// These networks, except the links that a node of this cluster has created and its routes to other nodes' pods.
  public func foreign(to network: ClusterNetwork, isOwnLink: (String) -> Bool) -> [UsedNetwork] {
    let own = filter { $0.kind == .subnet && isOwnLink($0.interface) }.map(\.block)
    let uplinks = filter { $0.kind == .route && $0.block.prefixLength == 0 }.map(\.interface)
    return filter { used in
      // Plug-ins make links of any name and routes of any size.
      if network.usesCNI, network.pods.contains(where: { $0.contains(used.block) }) {
        return used.kind == .subnet && uplinks.contains(used.interface)
      }
      let leadsToNode = network.pods.contains { pods in
        pods.contains(used.block) && own.contains { pods.contains($0) && $0.prefixLength == used.block.prefixLength }
      }
      return !isOwnLink(used.interface) && !(used.kind == .route && leadsToNode)
    }
  }
}
