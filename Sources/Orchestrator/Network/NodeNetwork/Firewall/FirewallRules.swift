import Foundation
import KubeAPI
import Linux

/// Lets marked packets through the machine's firewall: iptables (Docker, ufw), nftables and firewalld.
///
/// In netfilter a drop by any table is final, so the rule must stand in the firewall's own chains. It names only a mark;
/// ``PathTable`` decides which packets get that. All calls block.
public enum FirewallRules {
  private static let mark: String = "0x20000"
  /// The nftables statement that lets a packet pass. It must run before priority 0.
  public static let marking: String = "meta mark set meta mark or \(mark)"

  /// Adds the rules where they are missing, or removes them.
  ///
  /// - Returns: what failed.
  @discardableResult
  public static func set(isOpen: Bool) -> [PathReport.Problem] {
    var problems: [PathReport.Problem] = []
    func attempt(_ firewall: String, _ body: () throws -> Void) {
      do { try body() } catch {
        let remedy =
          firewall == "firewalld"
          ? "set NftablesTableOwner=no in /etc/firewalld/firewalld.conf, and restart firewalld"
          : "accept packets with the mark \(mark)/\(mark) in its input, forward and output chains"
        let cause = "cannot let the pods' traffic through \(firewall): \(error)"
        if !problems.contains(where: { $0.remedy == remedy }) {
          problems.append(.init(reason: "FirewallNotOpened", cause: cause, remedy: remedy))
        }
      }
    }
    var chains: [Value] = []
    attempt("nftables") { chains = try baseChains() }
    for program in iptablesPrograms(chains) { attempt(program) { try edit(iptables: program, opening: isOpen) } }
    for chain in chains where iptablesProgram(of: chain) == nil {
      let table = chain["table"].string ?? ""
      attempt(table == "firewalld" ? table : "the nftables table \(table)") { try edit(nft: chain, opening: isOpen) }
    }
    return problems
  }

  /// The filter chains at the input, forward and output hooks that aren't Martlet's. Those of iptables' other tables,
  /// such as `mangle`, are left alone.
  static func baseChains() throws -> [Value] {
    try NftListing.objects("chain", in: "chains").filter { chain in
      let (table, hook) = (chain["table"].string ?? "", chain["hook"].string ?? "")
      return chain["type"] == "filter" && ["input", "forward", "output"].contains(hook)
        && ["ip", "ip6", "inet"].contains(chain["family"].string ?? "") && !table.hasPrefix("martlet")
        && chain["prio"].int ?? 0 > -90 && table != "security"
    }
  }

  /// iptables refuses a table in which nft has written, so its tables are changed with iptables.
  static func iptablesProgram(of chain: Value) -> String? {
    guard chain["table"] == "filter", chain["family"] != "inet",
      chain["name"].string == chain["hook"].string?.uppercased()
    else { return nil }
    let name = chain["family"] == "ip" ? "iptables" : "ip6tables"
    return [name + "-nft", name].first { Executable.find($0) != nil }
  }

  static func iptablesPrograms(_ chains: [Value]) -> [String] {
    Set(chains.compactMap(iptablesProgram)).sorted() + legacyPrograms
  }

  /// The legacy iptables programs whose `filter` table already exists. Running any other would create its table.
  static var legacyPrograms: [String] {
    ["ip", "ip6"].filter { NodeFiles.text("/proc/self/net/\($0)_tables_names")?.contains("filter") == true }
      .map { $0 + "tables-legacy" }.filter { Executable.find($0) != nil }
  }

  /// The chains `INPUT`, `FORWARD` and `OUTPUT`, by name.
  static func list(iptables program: String) throws -> [String: FirewallChain] {
    let text = String(
      decoding: try SystemProgram(program).output(["-w", "5", "-S"], mostBytes: 64 << 20), as: UTF8.self)
    var chains: [String: FirewallChain] = [:]
    for line in text.split(separator: "\n") {
      let words = line.split(separator: " ").map(String.init)
      guard words.count >= 2 else { continue }
      if words[0] == "-P" {
        chains[words[1]] = FirewallChain(isInput: words[1] == "INPUT", dropsByDefault: words.last == "DROP", rules: [])
      }
      if words[0] == "-A" { chains[words[1]]?.rules.append(.init(iptables: Array(words.dropFirst(2)))) }
    }
    return chains
  }

  static func list(nft chain: Value) throws -> (chain: FirewallChain, handles: [Int]) {
    let rules = try NftListing.objects("rule", in: "chain", place(of: chain))
    let listed = FirewallChain(
      isInput: chain["hook"] == "input", dropsByDefault: chain["policy"] == "drop", rules: rules.map { .init(nft: $0) })
    return (listed, rules.map { $0["handle"].int ?? 0 })
  }

  /// As nft names a chain: `inet filter input`.
  static func place(of chain: Value) -> String {
    ["family", "table", "name"].compactMap { chain[$0].string }.joined(separator: " ")
  }

  private static func edit(iptables program: String, opening: Bool) throws {
    func run(_ command: [String], _ rule: FirewallChain.Rule) throws {
      let only = rule == .probes ? ["-p", program.hasPrefix("ip6") ? "58" : "1"] : []
      let rest = [
        "-m", "mark", "--mark", "\(mark)/\(mark)", "-m", "comment", "--comment", rule.comment, "-j", "ACCEPT",
      ]
      try SystemProgram(program).run(["-w", "5"] + command + only + rest)
    }
    for (name, listed) in try list(iptables: program) {
      // Delete by rule text, not by number: if the chain has changed meanwhile, the number may be an operator's rule.
      var chain = listed
      while let index = chain.edits(opening: opening).lazy.compactMap(\.deleted).first {
        let rule = chain.rules[index]
        try run(["-D", name], rule)
        chain.rules.remove(at: chain.rules.firstIndex(of: rule) ?? index)
      }
      for case .insert(let rule, let index) in chain.edits(opening: opening) {
        try run(["-I", name, "\(index + 1)"], rule)
      }
    }
  }

  private static func edit(nft chain: Value, opening: Bool) throws {
    let (listed, handles) = try list(nft: chain)
    let place = place(of: chain)
    let edits = listed.edits(opening: opening)
    var commands: [String] = []
    for case .insert(let rule, let index) in edits.reversed() {
      let start = index < handles.count ? "insert rule \(place) position \(handles[index])" : "add rule \(place)"
      let only = rule == .probes ? "meta l4proto { 1, 58 } " : ""
      commands.append("\(start) \(only)meta mark and \(mark) != 0 accept comment \"\(rule.comment)\"")
    }
    commands += edits.compactMap(\.deleted).map { "delete rule \(place) handle \(handles[$0])" }
    if !commands.isEmpty { try SystemProgram("nft").run([commands.joined(separator: "; ")]) }
  }
}
