import Netfilter
import Primitives

/// Prints policy rules as programs for `nft -f`, each of which the kernel takes as a whole or not at all.
///
/// ```
/// table ip martlet-policy
///   chain forward ──▶ map outOf: the sender   ──▶ chain out-ADDRESS: returns what is allowed, drops the rest
///                 ──▶ map into:  the receiver ──▶ chain in-ADDRESS:  the same
///   chain input   ──▶ map outOf                   pods that call their own node
///   chain out-starting, in-starting               addresses of the node's block that no known pod has
///   set   from-…, to-…, port-…                    the pods that a rule selects; ports by name
/// table bridge martlet-policy                     no frame passes from one pod to another
/// ```
///
/// Pods send everything to their gateway, so the forward hook sees two neighbours' packets too, with or without
/// br_netfilter. It comes after a service's address is replaced and before masquerading: it sees both real ends. What
/// the node itself sends passes neither hook. An established connection leaves at the first rule. A new one costs a
/// look-up for each end, and one or two for each rule that concerns its pods, however many pods there are.
///
/// The bridge's table closes the ways around the gateway: broadcasts, and IPv6's link-local addresses.
enum PolicyScript {
  static let table = "ip martlet-policy"
  static let bridgeTable = "bridge martlet-policy"

  /// What leads from one state of the kernel to another; empty if nothing does.
  ///
  /// - Parameters:
  ///   - old: what was applied last; nil where nobody knows.
  ///   - hasBridgeFamily: false for a kernel that can't filter frames.
  static func change(from old: PolicyRules?, to new: PolicyRules, hasBridgeFamily: Bool = true) -> String {
    if old == new { return "" }
    if let old, !old.isEmpty, !new.isEmpty, old.podCIDR == new.podCIDR {
      return text(difference(Contents(old), Contents(new)))
    }
    let removal = NftCommand.removal(of: table) + (hasBridgeFamily ? NftCommand.removal(of: bridgeTable) : "")
    if new.isEmpty { return removal }
    return removal + text(frame + difference(Contents(), Contents(new)))
      + (hasBridgeFamily ? text(new.podCIDR.map(bridge) ?? []) : "")
  }

  private static func text(_ lines: [String]) -> String { lines.map { $0 + "\n" }.joined() }

  private static let frame = [
    "add table \(table)",
    "add map \(table) into { type ipv4_addr : verdict ; }",
    "add map \(table) outOf { type ipv4_addr : verdict ; }",
    "add chain \(table) in-starting",
    "add chain \(table) out-starting",
    // After the services' chains, which refuse what nobody serves.
    "add chain \(table) forward { type filter hook forward priority 10 ; }",
    "add rule \(table) forward ct state established,related accept",
    "add rule \(table) forward ip saddr vmap @outOf",
    "add rule \(table) forward ip daddr vmap @into",
    "add rule \(table) forward jump out-starting",
    "add rule \(table) forward jump in-starting",
    "add chain \(table) input { type filter hook input priority 10 ; }",
    "add rule \(table) input ct state established,related accept",
    "add rule \(table) input ip saddr vmap @outOf",
    "add rule \(table) input jump out-starting",
  ]

  private static func bridge(_ block: CIDR) -> [String] {
    // A pod's hardware address is 0a:58 and its IP address.
    let pods = [block.pods.lowerBound, block.pods.upperBound].map { address in
      "0a:58:"
        + [24, 16, 8, 0].map { String(String(address >> $0 & 0xFF | 0x100, radix: 16).dropFirst()) }
        .joined(separator: ":")
    }.joined(separator: "-")
    return [
      "add table \(bridgeTable)",
      // Before br_netfilter, which passes on as a frame what a service leads to a neighbour.
      "add chain \(bridgeTable) prerouting { type filter hook prerouting priority -200 ; }",
      "add rule \(bridgeTable) prerouting ether daddr \(pods) drop",
      "add rule \(bridgeTable) prerouting ether saddr \(pods) ether type ip6 drop",
      "add chain \(bridgeTable) forward { type filter hook forward priority -200 ; }",
      "add rule \(bridgeTable) forward ether saddr \(pods) meta pkttype { broadcast, multicast } drop",
    ]
  }

  /// What changes within the frame, in nft's words.
  private struct Contents {
    /// Each set's type.
    var sets: [String: String] = [:]
    var elements: [String: Set<String>] = [:]
    /// By map and address, the chain that it leads to.
    var maps: [String: [String: String]] = [:]
    var chains: [String: [String]] = ["in-starting": [], "out-starting": []]

    init() {}

    init(_ rules: PolicyRules) {
      for (name, addresses) in rules.podSets.merging(["known": rules.known], uniquingKeysWith: { $1 }) {
        sets[word(name)] = "ipv4_addr"
        elements[word(name)] = Set(addresses.map(RuleSet.text))
      }
      for (name, targets) in rules.portSets {
        sets[word(name)] = "ipv4_addr . inet_service"
        elements[word(name)] = Set(targets.map { "\($0.address) . \($0.port)" })
      }
      for (direction, side) in rules.sides {
        let (prefix, map, own, other) =
          direction == .ingress ? ("in", "into", "daddr", "saddr") : ("out", "outOf", "saddr", "daddr")
        for (number, allowances) in side.isolated {
          let address = RuleSet.text(number)
          maps[map, default: [:]][address] = "\(prefix)-\(address)"
          // A pod always reaches itself, also through a service.
          chains["\(prefix)-\(address)"] = ["ip \(other) \(address) return"] + chain(allowances, peer: other)
        }
        guard !side.starting.isEmpty, let block = rules.podCIDR else { continue }
        var starting = ["ip \(own) != \(list([block.pods], RuleSet.text)) return", "ip \(own) @known return"]
        for (index, allowances) in side.starting.enumerated() {
          chains["\(prefix)-new-\(index)"] = chain(allowances, peer: other)
          starting.append("jump \(prefix)-new-\(index)")
        }
        chains["\(prefix)-starting"] = starting
      }
    }
  }

  private static func chain(_ allowances: [PolicyRules.Allowance], peer field: String) -> [String] {
    allowances.map { allowance in
      var words: [String] = []
      switch allowance.peer {
      case .anybody: break
      case .pods(let set): words.append("ip \(field) @\(word(set))")
      case .addresses(let ranges): words.append("ip \(field) \(list(ranges, RuleSet.text))")
      }
      switch allowance.ports {
      case .all: break
      case .numbers(let transport, let ranges):
        words.append("meta l4proto \(transport.rawValue) th dport \(list(ranges) { "\($0)" })")
      case .named(let transport, let set):
        words.append("meta l4proto \(transport.rawValue) ip daddr . th dport @\(word(set))")
      }
      return (words + ["return comment \"\(word(allowance.policy))\""]).joined(separator: " ")
    } + ["counter drop"]
  }

  private static func list(_ ranges: [ClosedRange<UInt32>], _ text: (UInt32) -> String) -> String {
    let items = ranges.map { $0.count == 1 ? text($0.lowerBound) : "\(text($0.lowerBound))-\(text($0.upperBound))" }
    return items.count == 1 ? items[0] : "{ \(items.joined(separator: ", ")) }"
  }

  /// Text from the API as a name or comment: nothing in it ends a word, and it is as short as nft wants it.
  private static func word(_ text: String) -> String {
    String(text.filter { $0.isASCII && ($0.isLetter || $0.isNumber || "-./".contains($0)) }.prefix(128))
  }

  /// Makes things before others refer to them, and deletes them after the last reference.
  private static func difference(_ old: Contents, _ new: Contents) -> [String] {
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
