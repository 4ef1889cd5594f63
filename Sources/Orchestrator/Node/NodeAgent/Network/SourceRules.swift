import Containers
import KubeAPI
import Netfilter
import Primitives

/// Prints the nftables programs that decide the source addresses on the built-in pod network. Pure.
///
/// ```
/// table bridge martlet-sources-BRIDGE
///   prerouting ──▶ map links ──▶ chain of one veth pair: the pod's own MAC address and IP addresses pass
///                                ──▶ chain foreign: addresses outside the node's pod CIDR may go to the node
/// table ip martlet-sources-BRIDGE, and ip6
///   prerouting     such an address passes only if the node routes it to the bridge, as it does for a VPN's pod
///   postrouting    gives the Ingress controller's connections their source (``BuiltInIngress``)
/// ```
///
/// Network policies and applications identify a client by its address. Without these rules a pod could send as any
/// other pod, and could attract that pod's traffic by ARP, neighbour discovery or its MAC address.
struct SourceRules: Sendable {
  /// A pod's veth pair.
  struct Link: Hashable, Sendable {
    let name: String
    let addresses: [IPAddress]
  }

  private static let linkLocalV6: String = "{ fe80::/10, :: }"
  /// The bit by which the service proxy asks for masquerading. Only its own rule clears the bit.
  private static let masqueradeMark: UInt32 = 0x4000

  let bridge: String
  /// The node's pod CIDRs.
  let blocks: [CIDR]
  let services: [CIDR]

  static func tableName(bridge: String) -> String {
    "martlet-sources-" + bridge.filter { $0.isASCII && ($0.isLetter || $0.isNumber) }
  }

  var linkTable: String { "bridge " + Self.tableName(bridge: bridge) }

  func table(for block: CIDR) -> String { "\(IPFamily(block.address)) \(Self.tableName(bridge: bridge))" }

  /// Replaces the bridge's table by one for these links.
  func replacing(links: [Link]) -> String {
    let foreign: [String] =
      ["ip6 saddr \(Self.linkLocalV6) accept"]
      + blocks.flatMap { block in
        let toNode: String = "meta pkttype host \(IPFamily(block.address)) saddr != \(block) accept"
        return block.isV6 ? [toNode] : [toNode, "arp saddr ip != \(block) accept"]
      }
    // The bridge learns from frames to these reserved addresses too, although they skip the prerouting hook.
    let reserved: String = "ether daddr 01:80:c2:00:00:00-01:80:c2:00:00:0f"
    return NftCommand.removal(of: linkTable) + "add table \(linkTable)\n"
      + "add map \(linkTable) links { type ifname : verdict ; }\n"
      + Self.chain("foreign", in: linkTable, foreign + ["counter drop"])
      + Self.chain("prerouting", in: linkTable, base: "filter hook prerouting priority -250", ["iifname vmap @links"])
      + Self.chain("input", in: linkTable, base: "filter hook input priority -250", ["\(reserved) iifname vmap @links"])
      + adding(links: links)
  }

  func adding(links: [Link]) -> String {
    links.map { link in
      Self.chain(link.name, in: linkTable, Self.rules(of: link))
        + "add element \(linkTable) links { \"\(link.name)\" : goto \(link.name) }\n"
    }.joined()
  }

  private static func rules(of link: Link) -> [String] {
    let hardware: [UInt8] = link.addresses.min().map(PodNetwork.hardwareAddress) ?? []
    var rules: [String] = ["ether saddr != \(hexadecimal(hardware).joined(separator: ":")) counter drop"]
    for address in link.addresses.sorted() {
      guard address.isV6 else {
        rules += ["ip saddr \(address) accept", "arp saddr ip \(address) accept"]
        continue
      }
      // An advertisement names its target at byte 8. nft has a name for that field only since version 1.0.9.
      let isOthers: String = "@th,64,128 != 0x\(hexadecimal(address.bytes).joined()) @th,64,16 != 0xfe80"
      rules += ["icmpv6 type nd-neighbor-advert \(isOthers) counter drop", "ip6 saddr \(address) accept"]
    }
    return rules + ["goto foreign"]
  }

  /// The rules for what reaches the node from its bridge. They hold on a kernel without the bridge family too.
  var reversePath: String {
    blocks.map { block in
      let ip: IPFamily = IPFamily(block.address)
      let lastPod: IPAddress = IPAddress(block.last.number &- 1, isV6: block.isV6)
      var rules: [String] = ["iifname != \"\(bridge)\" accept", "\(ip) saddr \(block[2])-\(lastPod) accept"]
      if block.isV6 { rules.append("ip6 saddr \(Self.linkLocalV6) accept") }
      // The node routes these ranges to the bridge too.
      rules += ([block] + services.filter { $0.isV6 == block.isV6 }).map { "\(ip) saddr \($0) counter drop" }
      rules.append("fib saddr . iif oif missing counter drop")
      return "add table \(table(for: block))\n"
        + Self.chain("prerouting", in: table(for: block), base: "filter hook prerouting priority -300", rules)
    }.joined()
  }

  /// The rules that give the Ingress controller its source address.
  ///
  /// A node of an earlier release doesn't know that address, and its policies would drop it. So the controller keeps
  /// its node's address until there is no such node.
  ///
  /// - Parameter nodes: all nodes of the cluster.
  func ingressSource(among nodes: [NodeView]) -> String {
    let isUpgraded: Bool = !nodes.contains(where: \.hasEarlierRelease)
    let all: Set<CIDR> = Set(nodes.flatMap { CIDR.allAssigned(to: $0.object) } + blocks)
    let mask: String = String(BuiltInIngress.packetMark | Self.masqueradeMark, radix: 16)
    let isMarked: String = "meta mark and 0x\(mask) == 0x\(String(BuiltInIngress.packetMark, radix: 16))"
    return blocks.map { block in
      let pods: String = all.filter { $0.isV6 == block.isV6 }.map(\.description).sorted().joined(separator: ", ")
      let rule: String =
        "\(isMarked) fib saddr type local \(IPFamily(block.address)) daddr { \(pods) } snat to \(block.last)"
      // The first translation counts, so this chain comes before the service proxy's.
      return "add table \(table(for: block))\n"
        + Self.chain(
          "postrouting", in: table(for: block), base: "nat hook postrouting priority 90", isUpgraded ? [rule] : [])
    }.joined()
  }

  /// Creates a chain, or replaces its rules.
  private static func chain(_ name: String, in table: String, base: String? = nil, _ rules: [String]) -> String {
    let head: [String] = [
      "add chain \(table) \(name)" + (base.map { " { type \($0) ; }" } ?? ""), "flush chain \(table) \(name)",
    ]
    return (head + rules.map { "add rule \(table) \(name) \($0)" }).map { $0 + "\n" }.joined()
  }

  private static func hexadecimal(_ bytes: [UInt8]) -> [String] {
    bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
  }
}
