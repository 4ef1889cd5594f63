import KubeAPI
import Netfilter
import NodeNetwork
import Primitives

/// Prints policy rules as programs for `nft -f`, each of which the kernel takes as a whole or not at all.
///
/// ```
/// table ip martlet-policy, and ip6 martlet-policy for pods with IPv6
///   chain forward ──▶ map outOf: the sender   ──▶ chain out-ADDRESS: returns what is allowed, drops the rest
///                 ──▶ map into:  the receiver ──▶ chain in-ADDRESS:  the same
///   chain input   ──▶ map outOf                   pods that call their own node
///   chain output  ──▶ map into                    the node's own Ingress controller, by its packets' mark
///   chain out-starting, in-starting               addresses of the node's block that no known pod has
///   set   from-…, to-…, port-…                    the pods that a rule selects; ports by name
///   set   isolated                                the pods whose rules are here (``PolicyReceipt``)
/// table bridge martlet-policy                     no frame passes from one pod to another
/// ```
///
/// Pods send everything to their gateway, so the forward hook sees two neighbours' packets too, with or without
/// br_netfilter. It comes after a service's address is replaced and before masquerading: it sees both real ends. Of
/// what the node itself sends, only the Ingress controller's connections are judged. An established connection leaves
/// at the first rule. A new one costs a look-up for each end, and one or two for each rule that concerns its pods,
/// however many pods there are.
///
/// The bridge's table closes the ways around the gateway: broadcasts, IPv6's link-local addresses, and a family of
/// which the node has no pod CIDR.
enum PolicyScript {
  static func table(_ family: IPFamily) -> String { "\(family) \(PolicyReceipt.table)" }
  static let bridgeTable = "bridge martlet-policy"
  /// IPv6's ARP, without which an isolated pod would lose its gateway.
  private static let neighbourDiscovery: String = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"

  /// The nft script that changes the kernel's rules from `old` to `new`; empty if no change is needed.
  ///
  /// - Parameters:
  ///   - old: the rules that were applied last; nil if they are unknown. An IPv6 table that is not needed is then left
  ///     alone, since the kernel may lack that family.
  ///   - hasBridgeFamily: false for a kernel that can't filter frames.
  static func change(from old: DualPolicyRules?, to new: DualPolicyRules, hasBridgeFamily: Bool = true) -> String {
    var (removals, lines): (String, [String]) = ("", [])
    for family in IPFamily.allCases where old?[family] != new[family] {
      let (before, after) = (old?[family], new[family])
      if let before, !before.isEmpty, !after.isEmpty {
        lines += difference(Contents(before, family), Contents(after, family), in: table(family))
        continue
      }
      if after.isEmpty, before?.isEmpty ?? (family == .v6) { continue }
      removals += NftCommand.removal(of: table(family))
      if !after.isEmpty { lines += frame(family) + difference(Contents(), Contents(after, family), in: table(family)) }
    }
    if hasBridgeFamily, old.map(bridge) != bridge(new) {
      removals += NftCommand.removal(of: bridgeTable)
      lines += bridge(new)
    }
    return removals + text(lines)
  }

  private static func text(_ lines: [String]) -> String { lines.map { $0 + "\n" }.joined() }

  private static func frame(_ ip: IPFamily) -> [String] {
    let table = table(ip)
    let lines: [String] = [
      "add table \(table)",
      "add map \(table) into { type \(ip.addressType) : verdict ; }",
      "add map \(table) outOf { type \(ip.addressType) : verdict ; }",
      "add chain \(table) in-starting",
      "add chain \(table) out-starting",
      // Runs after the service proxy's chains, which reject connections to Services without endpoints.
      "add chain \(table) forward { type filter hook forward priority 10 ; }",
      "add rule \(table) forward ct state established,related accept",
      "add rule \(table) forward \(ip) saddr vmap @outOf",
      "add rule \(table) forward \(ip) daddr vmap @into",
      "add rule \(table) forward jump out-starting",
      "add rule \(table) forward jump in-starting",
      "add chain \(table) input { type filter hook input priority 10 ; }",
      "add rule \(table) input ct state established,related accept",
      "add rule \(table) input \(ip) saddr vmap @outOf",
      "add rule \(table) input jump out-starting",
      "add chain \(table) output { type filter hook output priority 10 ; }",
      "add rule \(table) output meta mark and 0x\(String(BuiltInIngress.packetMark, radix: 16)) == 0 accept",
      "add rule \(table) output ct state established,related accept",
      "add rule \(table) output \(ip) daddr vmap @into",
      "add rule \(table) output jump in-starting",
    ]
    return lines + (ip == .v6 ? ["insert rule \(table) input \(neighbourDiscovery)"] : [])
  }

  private static func bridge(_ rules: DualPolicyRules) -> [String] {
    guard !rules.isEmpty, let block = rules.v4.podCIDR ?? rules.v6.podCIDR else { return [] }
    // A pod's hardware address is 0a:58 and the last four bytes of its IPv4 address, else of its IPv6 address.
    var pods = [block.pods.lowerBound, block.pods.upperBound].map { address in
      "0a:58:" + address.bytes.suffix(4).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined(separator: ":")
    }.joined(separator: "-")
    // With IPv6 that range may cover the machine's other bridges too, so the link must be a pod's.
    if block.isV6 { pods += " iifname \"mt*\"" }
    var sent: [String] = block.isV6 ? ["ether type ip drop"] : []
    if let v6 = rules.v6.podCIDR {
      sent += [neighbourDiscovery, "ip6 saddr != \(list([v6.pods])) drop"]
    } else {
      sent.append("ether type ip6 drop")
    }
    var lines: [String] = [
      "add table \(bridgeTable)",
      // Runs before br_netfilter, which bridges a packet directly if a Service sends it to a pod on the same bridge.
      "add chain \(bridgeTable) prerouting { type filter hook prerouting priority -200 ; }",
      "add rule \(bridgeTable) prerouting ether daddr \(pods) drop",
    ]
    lines += sent.map { "add rule \(bridgeTable) prerouting ether saddr \(pods) \($0)" }
    return lines + [
      "add chain \(bridgeTable) forward { type filter hook forward priority -200 ; }",
      "add rule \(bridgeTable) forward ether saddr \(pods) meta pkttype { broadcast, multicast } drop",
    ]
  }

  /// The sets, maps and chains that vary within the table's fixed structure (`frame`), in nft syntax.
  private struct Contents {
    /// Each set's type.
    var sets: [String: String] = [:]
    var elements: [String: Set<String>] = [:]
    /// By map and address, the chain that it leads to.
    var maps: [String: [String: String]] = [:]
    var chains: [String: [String]] = ["in-starting": [], "out-starting": []]

    init() {}

    init(_ rules: PolicyRules, _ ip: IPFamily) {
      for (name, addresses) in rules.podSets.merging(["known": rules.known], uniquingKeysWith: { $1 }) {
        sets[word(name)] = ip.addressType
        elements[word(name)] = Set(addresses.map(\.description))
      }
      sets[PolicyReceipt.set] = ip.addressType
      elements[PolicyReceipt.set] = Set(rules.receipts.map(\.element))
      for (name, targets) in rules.portSets {
        sets[word(name)] = "\(ip.addressType) . inet_service"
        elements[word(name)] = Set(targets.map { "\($0.address) . \($0.port)" })
      }
      for (direction, side) in rules.sides {
        let (prefix, map, own, other) =
          direction == .ingress ? ("in", "into", "daddr", "saddr") : ("out", "outOf", "saddr", "daddr")
        for (address, allowances) in side.isolated {
          let name = "\(prefix)-\(IPFamily.identifier(address.description))"
          maps[map, default: [:]][address.description] = name
          // A pod always reaches itself, also through a service.
          chains[name] = ["\(ip) \(other) \(address) return"] + chain(allowances, ip, peer: other)
        }
        guard !side.starting.isEmpty, let block = rules.podCIDR else { continue }
        var starting = ["\(ip) \(own) != \(list([block.pods])) return", "\(ip) \(own) @known return"]
        for (index, allowances) in side.starting.enumerated() {
          chains["\(prefix)-new-\(index)"] = chain(allowances, ip, peer: other)
          starting.append("jump \(prefix)-new-\(index)")
        }
        chains["\(prefix)-starting"] = starting
      }
    }
  }

  private static func chain(_ allowances: [PolicyRules.Allowance], _ ip: IPFamily, peer field: String) -> [String] {
    allowances.map { allowance in
      var words: [String] = []
      switch allowance.peer {
      case .anybody: break
      case .pods(let set): words.append("\(ip) \(field) @\(word(set))")
      case .addresses(let ranges): words.append("\(ip) \(field) \(list(ranges))")
      }
      switch allowance.ports {
      case .all: break
      case .numbers(let transport, let ranges):
        words.append("meta l4proto \(transport.rawValue) th dport \(list(ranges))")
      case .named(let transport, let set):
        words.append("meta l4proto \(transport.rawValue) \(ip) daddr . th dport @\(word(set))")
      }
      return (words + ["return comment \"\(word(allowance.policy))\""]).joined(separator: " ")
    } + ["counter drop"]
  }

  private static func list(_ ranges: [ClosedRange<some RangeBound>]) -> String {
    let items = ranges.map { "\($0.lowerBound)" + ($0.lowerBound == $0.upperBound ? "" : "-\($0.upperBound)") }
    return items.count == 1 ? items[0] : "{ \(items.joined(separator: ", ")) }"
  }

  /// Makes text from the API safe as an nft name or comment: keeps only characters that can't end a token, and
  /// truncates the text to nft's length limit.
  private static func word(_ text: String) -> String {
    String(text.filter { $0.isASCII && ($0.isLetter || $0.isNumber || "-./".contains($0)) }.prefix(128))
  }

  /// The nft commands that turn `old` into `new`. Objects are created before anything refers to them, and deleted after
  /// their last reference.
  private static func difference(_ old: Contents, _ new: Contents, in table: String) -> [String] {
    var lines: [String] = []
    func change(_ verb: String, _ container: String, _ elements: some Collection<String>) {
      if elements.isEmpty { return }
      lines.append("\(verb) element \(table) \(container) { \(elements.sorted().joined(separator: ", ")) }")
    }
    for (name, type) in new.sets.sorted(by: { $0.key < $1.key }) {
      if old.sets[name] == nil { lines.append("add set \(table) \(name) { type \(type) ; }") }
      let (before, after) = (old.elements[name] ?? [], new.elements[name] ?? [])
      change("delete", name, before.subtracting(after))
      change("add", name, after.subtracting(before))
    }
    let changed = Set(old.chains.keys).union(new.chains.keys).filter { old.chains[$0] != new.chains[$0] }.sorted()
    for name in changed {
      let verb = old.chains[name] == nil ? "add" : "flush"
      if old.chains[name] != [] { lines.append("\(verb) chain \(table) \(name)") }
    }
    for name in changed { lines += (new.chains[name] ?? []).map { "add rule \(table) \(name) \($0)" } }
    for map in ["into", "outOf"] {
      let (before, after) = (old.maps[map] ?? [:], new.maps[map] ?? [:])
      change("delete", map, before.keys.filter { after[$0] == nil })
      change("add", map, after.filter { before[$0.key] == nil }.map { "\($0.key) : jump \($0.value)" })
    }
    lines += changed.filter { new.chains[$0] == nil }.map { "delete chain \(table) \($0)" }
    return lines + old.sets.keys.filter { new.sets[$0] == nil }.sorted().map { "delete set \(table) \($0)" }
  }
}
