import Netfilter
import Primitives

/// The nftables table that marks the pods' traffic for ``FirewallRules``, and drops VXLAN packets from unknown senders.
///
/// VXLAN has no authentication: any host that reaches its port could send packets as any pod. So only nodes may reach
/// the port. Nodes also don't forward VXLAN packets for a pod or a Service, since masquerading would give those packets
/// a node's address.
enum PathTable {
  static func name(bridge: String) -> String {
    (bridge.hasPrefix("martlet") ? "" : "martlet-") + bridge.filter { $0.isASCII && ($0.isLetter || $0.isNumber) }
      + "-paths"
  }

  /// - Parameter nodes: all nodes except this one.
  static func script(_ settings: NetworkSettings, nodes: [ClusterNode]) -> String {
    let (table, all) = ("inet " + name(bridge: settings.bridge), nodes + [settings.node])
    let vxlan = "udp dport \(settings.options.vxlanPort) @th,96,24 \(NetworkSettings.vxlanID)"
    let (fromPod, pass) = ("iifname \"\(settings.bridge)\"", FirewallRules.marking + " accept")
    let known = "ct state established,related"
    var sets: [String] = []
    var guarding: [String] = ["\(fromPod) drop", "iifname \"\(settings.tunnel)\" drop"]
    var input: [String] = [
      "\(vxlan) jump tunnel-guard", "\(fromPod) meta l4proto { tcp, udp } th dport 53 \(pass)",
      "\(fromPod) icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } \(pass)",
    ]
    var forward: [String] = ["\(vxlan) \(fromPod) drop", "\(vxlan) ct status dnat drop", "\(fromPod) \(pass)"]
    // A redirect would teach a pod to reach its neighbour past the network policies. IPv6 has no sysctl against them.
    var output: [String] = ["oifname \"\(settings.bridge)\" icmpv6 type nd-redirect drop"]
    for (ip, icmp, isV6) in [("ip", "icmp", false), ("ip6", "icmpv6", true)] {
      func addSet(_ name: String, _ options: String, _ elements: [String]) {
        let list = elements.isEmpty ? "" : "elements = { \(Set(elements).sorted().joined(separator: ", ")) };"
        sets.append("set \(name)-\(ip) { type \(isV6 ? "ipv6" : "ipv4")_addr; \(options) \(list) }")
      }
      let addresses = all.flatMap { $0.addresses + $0.externalAddresses }
      addSet("nodes", "", addresses.filter { $0.isV6 == isV6 }.map(\.description))
      addSet("strangers", "flags dynamic, timeout; timeout 1m; size 8;", [])
      let (nodes, pods) = ("@nodes-\(ip)", "@pods-\(ip)")
      guarding += ["\(ip) saddr \(nodes) accept", "update @strangers-\(ip) { \(ip) saddr }"]
      guard let own = settings.node.podCIDRs.first(where: { $0.isV6 == isV6 }) else { continue }
      let podCIDRs = all.flatMap(\.podCIDRs).filter { $0.isV6 == isV6 }
      addSet("pods", "flags interval; auto-merge;", podCIDRs.map(\.description))
      let probe = "\(ip) daddr \(own) \(icmp) type echo-request"
      input += [known, "ct status dnat", probe].map { "\($0) \(ip) saddr \(pods) \(pass)" }
      forward += [known, "ct status dnat", "\(ip) saddr \(pods)", "\(ip) saddr \(nodes)"].map {
        "\($0) \(ip) daddr \(pods) \(pass)"
      }
      // A node port whose endpoint is on another node.
      forward += ["\(known) \(ip) saddr \(pods) \(pass)", "ct status dnat ct reply \(ip) saddr \(nodes) \(pass)"]
      output.append("\(ip) daddr \(pods) \(pass)")
    }
    // After DNAT (-100), before the firewalls (0).
    let hooks = [("input", input), ("forward", forward), ("output", output)].flatMap { hook, rules in
      ["chain \(hook) {", "type filter hook \(hook) priority -90;"] + rules + ["}"]
    }
    // The first NAT decision counts: a Service or host port with this number must not capture the tunnel.
    let ip = settings.node.addresses.first?.isV6 == true ? "ip6" : "ip"
    let exemptions = ["prerouting", "output"].map { hook in
      "chain nat-\(hook) { type nat hook \(hook) priority -120; \(vxlan) dnat \(ip) to \(ip) daddr; }"
    }
    let parts: [[String]] = [
      ["table \(table) {"], sets, ["chain tunnel-guard {"], guarding, ["drop", "}"], hooks, exemptions,
    ]
    return NftCommand.removal(of: table) + parts.joined().joined(separator: "\n") + "\n}\n"
  }
}
