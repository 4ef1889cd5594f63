import Primitives

/// One pod CIDR of another node, and the transports to it that both nodes allow.
struct Peer: Hashable, Sendable {
  /// Where the machine's own routes send a packet first.
  enum Hop: Hashable, Sendable {
    case neighbour(IPAddress)
    case router(IPAddress, link: UInt32)
  }

  let node: String
  let podCIDR: CIDR
  /// Where VXLAN packets go.
  let address: IPAddress
  /// The node's own address, while VXLAN packets go to its external address only because an earlier release sent them
  /// there.
  let untriedAddress: IPAddress?
  /// Whether `--flannel-external-ip` would change `address`.
  let hasUnusedAddress: Bool
  let tunnelHardwareAddress: [UInt8]
  /// Nil where no direct route is possible or wanted.
  let hop: Hop?
  /// Why VXLAN can't be used; nil where it can.
  let tunnelObstacle: String?
  let isProbed: Bool
  /// Whether a path that has never answered counts as down. Earlier releases don't open their firewall to probes.
  let promisesAnswers: Bool
  /// The MTU of this machine's link.
  let linkMTU: Int

  /// Nil while `other` has no address.
  init?(
    _ podCIDR: CIDR, of other: ClusterNode, from own: ClusterNode, linkMTU: Int,
    external use: PathOptions.ExternalUse = .never, hop find: (IPAddress) -> Hop?
  ) {
    guard let primary = other.addresses.first else { return nil }
    (node, self.podCIDR, self.linkMTU) = (other.name, podCIDR, linkMTU)
    tunnelHardwareAddress = other.tunnelHardwareAddress
    // Two machines behind one NAT have the same external address.
    let external = other.externalAddresses.first { $0.isV6 == primary.isV6 && !own.externalAddresses.contains($0) }
    let outside: IPAddress = find(primary) == .neighbour(primary) ? primary : external ?? primary
    address = use == .never ? primary : outside
    untriedAddress = use == .kept && outside != primary ? primary : nil
    hasUnusedAddress = address != outside
    tunnelObstacle = Self.tunnelObstacle(own, other)
    let onlyTunnel = tunnelObstacle == nil && (own.options?.mode == .vxlan || other.options?.mode == .vxlan)
    hop = onlyTunnel ? nil : other.addresses.first { $0.isV6 == podCIDR.isV6 }.flatMap(find)
    isProbed = own.options?.probes != false && other.options?.probes != false
    promisesAnswers = other.options != nil
  }

  private static func tunnelObstacle(_ own: ClusterNode, _ other: ClusterNode) -> String? {
    guard let options = other.options else { return "\(other.name) runs a release without VXLAN" }
    for node in [own, other] where node.options?.mode == .routes { return "\(node.name) has --pod-network routes" }
    if options.vxlanPort != own.options?.vxlanPort { return "the two nodes differ in --vxlan-port" }
    return own.addresses.first?.isV6 == other.addresses.first?.isV6
      ? nil : "the two nodes have different primary IP families"
  }

  /// Nil where probes decide.
  var fixedTransport: PathReport.Transport? {
    if tunnelObstacle != nil { return .routes }
    return switch hop {
    case nil: .vxlan
    case .neighbour?: isProbed ? nil : .routes
    case .router?: isProbed ? nil : .vxlan
    }
  }

  /// The bytes that a transport adds to each packet.
  func overhead(_ transport: PathReport.Transport) -> Int { transport == .routes ? 0 : address.isV6 ? 70 : 50 }

  /// Below this MTU the kernel takes a link's addresses away, or hosts need not cope.
  static func leastMTU(for podCIDRs: [CIDR]) -> Int { podCIDRs.contains(where: \.isV6) ? 1_280 : 576 }
}
