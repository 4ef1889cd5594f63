import Netfilter
import Primitives

/// Prints rule sets as programs for `nft -f`, each of which the kernel takes as a whole or not at all.
///
/// ```
/// table ip martlet, and ip6 martlet in a cluster with IPv6
///   chain prerouting, output   ──▶ chain services: ClusterIPs and node ports, by two maps
///   map   addresses, nodePorts ──▶ chain s-ID (a service port) ──▶ a target, at random
///   map   guarded              ──▶ chain g-ID: drops clients that a load balancer's address isn't for
///   map   nodePorts            ──▶ chain n-ID: the same for the node port of the built-in load balancer
///   set   closed, closedPorts      what nobody serves: TCP is reset at once, the rest refused
///   set   served                   addresses of services: their other ports are refused, too
///   set   pluginServices           those whose pods a CNI plug-in connects (``ServicePort/hasPluginPods``)
///   chains loopback…               route connections to 127.0.0.1, and keep others away (``LoopbackRouting``)
///   set   networks                 what is left of these is nobody's yet, and dropped
///   chain postrouting          ──▶ masquerade what must come back through this node: a pod that reaches
///                                  itself (set hairpin), and packets that a node port sent on (a mark)
/// ```
///
/// A look-up in a map costs the same for one service and for thousands. Connections that are established
/// are with conntrack and meet none of these rules, so no change touches them. Chains of services with
/// affinity have a chain and a set for each target: the set remembers who was sent there.
///
/// A client may ask for a service before its rules are here. Its packet must not leave: the kernel would remember the
/// connection as one to the world outside, and send there what follows, whatever the rules say by then. One that is
/// dropped is forgotten, and a second later the client sends it again.
public struct NftScript {
  static func table(_ family: IPFamily) -> String { "\(family) martlet" }
  /// The bit of the packet mark that asks for masquerading; kube-proxy's own.
  static let mark = "0x4000"
  /// Connections that begin together could otherwise be given one source port, and the kernel would drop a SYN.
  private static let masquerade: String = "masquerade fully-random"

  /// What the rules must know of the cluster's network.
  public struct Network: Sendable, Equatable {
    /// All pods' addresses, at most one CIDR of each family; what comes from elsewhere to a service is masqueraded.
    public var pods: [CIDR]
    /// Whether node ports answer at 127.0.0.1.
    public var servesLoopback: Bool

    public init(pods: [CIDR] = [], servesLoopback: Bool = true) {
      self.pods = pods
      self.servesLoopback = servesLoopback
    }
  }

  let ip: IPFamily
  private(set) var lines: [String] = []
  private var table: String { Self.table(ip) }

  /// Everything anew.
  ///
  /// - Parameter listing: the table that is replaced, as nft prints it. Its clients with affinity keep their targets.
  public static func full(
    _ rules: RuleSet, _ network: Network, _ family: IPFamily = .v4, replacing listing: String = ""
  ) -> String {
    let rules = rules.only(family)
    var script = NftScript(ip: family, lines: ["add", "delete", "add"].map { "\($0) table \(table(family))" })
    script.addFrame(network)
    script.apply(from: RuleSet(), to: rules)
    script.keepAffinity(of: listing, in: rules)
    return script.text
  }

  /// What leads from one rule set to another; empty if nothing does.
  public static func change(from old: RuleSet, to new: RuleSet, _ family: IPFamily = .v4) -> String {
    var script = NftScript(ip: family)
    script.apply(from: old.only(family), to: new.only(family))
    return script.text
  }

  private var text: String { lines.map { $0 + "\n" }.joined() }

  private mutating func add(_ line: String) { lines.append(line) }

  private mutating func addFrame(_ network: Network) {
    let pods = network.pods.first { IPFamily($0.address) == ip }
    add("add map \(table) addresses { type \(ip.addressType) . inet_proto . inet_service : verdict ; }")
    add("add map \(table) nodePorts { type inet_proto . inet_service : verdict ; }")
    add("add set \(table) closed { type \(ip.addressType) . inet_proto . inet_service ; }")
    add("add set \(table) closedPorts { type inet_proto . inet_service ; }")
    add("add set \(table) served { type \(ip.addressType) ; }")
    add("add set \(table) pluginServices { type \(ip.addressType) ; }")
    add("add set \(table) networks { type \(ip.addressType) ; flags interval ; }")
    add("add set \(table) hairpin { type \(ip.addressType) . \(ip.addressType) ; }")
    add("add set \(table) pods { type \(ip.addressType) ; flags interval ; }")
    if let pods { add("add element \(table) pods { \(pods) }") }
    add("add chain \(table) services")
    add("add rule \(table) services \(ip) daddr . meta l4proto . th dport vmap @addresses")
    // Other loopback addresses are the machine's own business: its resolver listens at 127.0.0.53.
    let loopback = network.servesLoopback ? "127.0.0.2-127.255.255.255" : "127.0.0.0/8"
    let others = ip == .v6 ? IPFamily.unroutableV6 : loopback
    let nodePort = "fib daddr type local \(ip) daddr != \(others) meta l4proto . th dport"
    add("add rule \(table) services \(nodePort) vmap @nodePorts")
    if ip == .v4 { lines += LoopbackRouting.guardChain(in: table) + LoopbackRouting.chains(in: table) }
    add("add chain \(table) refuse")
    add("add rule \(table) refuse meta l4proto tcp reject with tcp reset")
    add("add rule \(table) refuse reject")
    for hook in ["input", "forward", "output"] {
      let chain = "refuse-\(hook)"
      add("add chain \(table) \(chain) { type filter hook \(hook) priority 0 ; }")
      add("add rule \(table) \(chain) ct state new \(ip) daddr . meta l4proto . th dport @closed goto refuse")
      if hook == "input" {
        add("add rule \(table) \(chain) ct state new \(nodePort) @closedPorts goto refuse")
      } else {
        add("add rule \(table) \(chain) ct state new \(ip) daddr @served goto refuse")
        // With CNI plug-ins, cluster DNS has a local address there.
        add("add rule \(table) \(chain) ct state new \(ip) daddr @networks fib daddr type != local drop")
      }
    }
    // IPv6 has no `send_redirects`. A redirected pod would answer its neighbour directly, past the address translation.
    if ip == .v6 { add("add rule \(table) refuse-output icmpv6 type nd-redirect ip6 daddr @pods drop") }
    add("add map \(table) guarded { type \(ip.addressType) . inet_proto . inet_service : verdict ; }")
    for hook in ["prerouting", "output"] {
      // Before the address is replaced by a target's.
      add("add chain \(table) guard-\(hook) { type filter hook \(hook) priority -110 ; }")
      add("add rule \(table) guard-\(hook) ct state new \(ip) daddr . meta l4proto . th dport vmap @guarded")
    }
    // nft 1.0.6 knows the names of priorities for some hooks only.
    add("add chain \(table) prerouting { type nat hook prerouting priority -100 ; }")
    add("add rule \(table) prerouting jump services")
    add("add chain \(table) output { type nat hook output priority -100 ; }")
    let jump: String = "jump services"
    for rule in ip == .v4 ? LoopbackRouting.outputRules(around: jump) : [jump] {
      add("add rule \(table) output \(rule)")
    }
    add("add chain \(table) postrouting { type nat hook postrouting priority 100 ; }")
    // The bit is cleared: VXLAN's outer packet inherits the mark, and would be masqueraded too, with a wrong checksum.
    add(
      "add rule \(table) postrouting meta mark and \(Self.mark) != 0 meta mark set meta mark xor \(Self.mark) "
        + Self.masquerade)
    // The node's own address may be an endpoint too, and its direct connections to itself must keep their source.
    add("add rule \(table) postrouting ct status dnat \(ip) saddr . \(ip) daddr @hairpin \(Self.masquerade)")
    if ip == .v4 {
      add("add rule \(table) postrouting ct status dnat ip saddr 127.0.0.0/8 oifname != \"lo\" masquerade")
    }
    if let pods {
      // What comes from outside to a ClusterIP was led on here, so its answer must come back here. What others have
      // translated, such as a plug-in's host ports, keeps its source. The node itself counts as outside: it has chosen
      // its source by the route to the ClusterIP, and an endpoint behind another interface may have no way back.
      let outsider: String = "ct status dnat ct original \(ip) daddr @served \(ip) saddr != \(pods)"
      for reason in ["\(ip) daddr \(pods)", "fib saddr type local", "ct original \(ip) daddr != @pluginServices"] {
        add("add rule \(table) postrouting \(outsider) \(reason) \(Self.masquerade)")
      }
      // To the world outside, pods' addresses mean nothing.
      add("add rule \(table) postrouting \(ip) saddr \(pods) \(ip) daddr != \(pods) masquerade")
    }
  }

  private mutating func keepAffinity(of listing: String, in rules: RuleSet) {
    let wanted = Set(rules.ports.flatMap { $0.value.affinitySets($0.key) })
    var clients: [String: [String]] = [:]
    var set: String?
    for line in listing.split(separator: "\n") {
      let words = line.split { $0.isWhitespace || $0 == "," }.map(String.init)
      if words.count == 3, words[0] == "set", wanted.contains(words[1]) {
        set = words[1]
      } else if words == ["}"] {
        set = nil
      } else if let set {
        clients[set, default: []] += words.compactMap(ip.address)
      }
    }
    for (set, addresses) in clients.sorted(by: { $0.key < $1.key }) where !addresses.isEmpty {
      add("add element \(table) \(set) { \(addresses.joined(separator: ", ")) }")
    }
  }

  // MARK: Service ports

  private struct Elements {
    /// Element by its key, for each map and set.
    var byContainer: [String: [String: String]] = [:]

    init(_ rules: RuleSet) {
      for network in rules.serviceNetworks { byContainer["networks", default: [:]][network] = network }
      // Should two services claim one address and port, the same must win each time.
      for (id, port) in rules.ports.sorted(by: { $0.key > $1.key }) {
        for address in port.clusterAddresses {
          byContainer["served", default: [:]][address] = address
          if port.hasPluginPods { byContainer["pluginServices", default: [:]][address] = address }
          put(port.targets, "addresses", "closed", "\(address) . \(port.key(port.port))", "s-\(id)", port)
        }
        for address in port.externalAddresses {
          put(
            port.externalTargets, "addresses", "closed", "\(address) . \(port.key(port.port))",
            "x-\(id)", port, leadsInsiders: port.leadsInsiders)
        }
        for address in port.guardedAddresses {
          let key = "\(address) . \(port.key(port.port))"
          byContainer["guarded", default: [:]][key] = "\(key) \(port.comment) : goto g-\(id)"
        }
        if let number = port.nodePort {
          put(
            port.externalTargets, "nodePorts", "closedPorts", port.key(number),
            port.guardsNodePort ? "n-\(id)" : "x-\(id)", port, leadsInsiders: port.leadsInsiders)
        }
        for target in port.reachable {
          let pair = "\(target.address) . \(target.address)"
          byContainer["hairpin", default: [:]][pair] = pair
        }
      }
    }

    private mutating func put(
      _ targets: [ServicePort.Target], _ map: String, _ set: String, _ key: String,
      _ chain: String, _ port: ServicePort, leadsInsiders: Bool = false
    ) {
      guard !port.serving.isEmpty else {
        byContainer[set, default: [:]][key] = "\(key) \(port.comment)"
        return
      }
      // Where only other nodes' pods serve, a client that asks again may come to one of them.
      let verdict = targets.isEmpty && !leadsInsiders ? "drop" : "goto \(chain)"
      byContainer[map, default: [:]][key] = "\(key) \(port.comment) : \(verdict)"
    }
  }

  private mutating func apply(from old: RuleSet, to new: RuleSet) {
    // Chains first, elements then: an element may only lead to a chain that is there, and a chain may
    // only go when no element leads to it.
    let ids = Set(old.ports.keys).union(new.ports.keys).sorted()
    var removals: [String] = []
    for id in ids where old.ports[id] != new.ports[id] {
      let before = old.ports[id].map { $0.chains(id) } ?? [:]
      let after = new.ports[id].map { $0.chains(id) } ?? [:]
      let setsBefore = Set(old.ports[id].map { $0.affinitySets(id) } ?? [])
      let setsAfter = Set(new.ports[id].map { $0.affinitySets(id) } ?? [])
      for set in setsAfter.subtracting(setsBefore).sorted() {
        let seconds = new.ports[id]?.affinitySeconds ?? 0
        add(
          "add set \(table) \(set) { type \(ip.addressType) ; flags dynamic,timeout ; timeout \(seconds)s ; }")
      }
      // A chain that others lead to must be there before their rules: targets' chains sort first.
      for chain in after.keys.sorted() where before[chain] == nil { add("add chain \(table) \(chain)") }
      for chain in before.keys.sorted() where before[chain] != after[chain] {
        add("flush chain \(table) \(chain)")
      }
      for chain in after.keys.sorted() where before[chain] != after[chain] {
        for rule in after[chain] ?? [] { add("add rule \(table) \(chain) \(rule)") }
      }
      // Leading chains before those that they lead to.
      for chain in before.keys.sorted().reversed() where after[chain] == nil {
        removals.append("delete chain \(table) \(chain)")
      }
      for set in setsBefore.subtracting(setsAfter).sorted() {
        removals.append("delete set \(table) \(set)")
      }
    }
    let before = Elements(old).byContainer
    let after = Elements(new).byContainer
    for container in [
      "guarded", "addresses", "nodePorts", "closed", "closedPorts", "served", "pluginServices", "networks", "hairpin",
    ] {
      let mine = before[container] ?? [:]
      let theirs = after[container] ?? [:]
      let gone = mine.filter { theirs[$0.key] != $0.value }.keys.sorted()
      let come = theirs.filter { mine[$0.key] != $0.value }.sorted { $0.key < $1.key }
      if !gone.isEmpty {
        add("delete element \(table) \(container) { \(gone.joined(separator: ", ")) }")
      }
      if !come.isEmpty {
        add(
          "add element \(table) \(container) { \(come.map(\.value).joined(separator: ", ")) }")
      }
    }
    lines += removals
  }
}

extension ServicePort {
  fileprivate func key(_ number: Int) -> String { "\(transport.rawValue) . \(number)" }

  /// Names the port to who lists the rules. nft refuses a program with a longer comment, and names may be longer.
  fileprivate var comment: String { "comment \"\(name.prefix(128))\"" }

  private var hasExternal: Bool { !externalAddresses.isEmpty || nodePort != nil }

  /// Whether pods and the node itself may be sent to any target when they ask an outside address: keeping to this
  /// node's pods is for who comes from outside.
  fileprivate var leadsInsiders: Bool { keepsSource && !(insiderTargets ?? targets).isEmpty }

  /// The sets in which a service with affinity remembers its clients, one a target.
  fileprivate func affinitySets(_ id: String) -> [String] {
    guard affinitySeconds != nil else { return [] }
    return reachable.map { Self.set(id, $0, affinitySeconds ?? 0) }
  }

  private static func set(_ id: String, _ target: Target, _ seconds: Int64) -> String {
    "a-\(id)-\(IPFamily.identifier(target.address))-\(target.port)-\(seconds)"
  }

  /// The rules of all chains of this port, by the chain's name.
  fileprivate func chains(_ id: String) -> [String: [String]] {
    var chains: [String: [String]] = [:]
    if let affinitySeconds {
      for target in reachable {
        chains["e-\(id)-\(IPFamily.identifier(target.address))-\(target.port)"] = [
          "update @\(Self.set(id, target, affinitySeconds)) { \(family) saddr }",
          "meta l4proto \(transport.rawValue) dnat to \(target)",
        ]
      }
    }
    if !guardedAddresses.isEmpty {
      chains["g-\(id)"] = clientNetworks.map { "\(family) saddr \($0) return" } + ["drop"]
    }
    if !targets.isEmpty { chains["s-\(id)"] = rules(id, targets) }
    if hasExternal, leadsInsiders || !externalTargets.isEmpty {
      var own: [String] = []
      let masquerade = "meta mark set meta mark or \(NftScript.mark)"
      if leadsInsiders {
        // Its name sorts between those that it leads to and those that lead to it.
        if let insiderTargets { chains["i-\(id)"] = rules(id, insiderTargets) }
        let chain = insiderTargets == nil ? "s" : "i"
        var insiders: [String] = ["\(family) saddr @pods", "fib saddr type local \(masquerade)"]
        if family == .v4 { insiders.append("ct original ip saddr 127.0.0.0/8 \(masquerade)") }
        own = insiders.map { "\($0) goto \(chain)-\(id)" }
      }
      if externalTargets.isEmpty {
        own.append("drop")
      } else {
        // From outside, the answer must come back this way, unless only this node's pods are asked.
        if !keepsSource { own.append(masquerade) }
        own += rules(id, externalTargets)
      }
      chains["x-\(id)"] = own
      if guardsNodePort {
        // A client on the loopback has a stand-in as its source here.
        chains["n-\(id)"] = clientNetworks.map { "ct original \(family) saddr \($0) goto x-\(id)" } + ["drop"]
      }
    }
    return chains
  }

  private func rules(_ id: String, _ targets: [Target]) -> [String] {
    guard let affinitySeconds else {
      if targets.count == 1 {
        return ["meta l4proto \(transport.rawValue) dnat to \(targets[0])"]
      }
      let choices = targets.enumerated().map { "\($0) : \($1.address) . \($1.port)" }
      return [
        "meta l4proto \(transport.rawValue) dnat \(family) addr . port to "
          + "numgen random mod \(targets.count) map { \(choices.joined(separator: ", ")) }"
      ]
    }
    func chain(_ target: Target) -> String { "e-\(id)-\(IPFamily.identifier(target.address))-\(target.port)" }
    let remembered = targets.map {
      "\(family) saddr @\(Self.set(id, $0, affinitySeconds)) goto \(chain($0))"
    }
    let choices = targets.enumerated().map { "\($0) : goto \(chain($1))" }
    return remembered + [
      "numgen random mod \(targets.count) vmap { \(choices.joined(separator: ", ")) }"
    ]
  }
}
