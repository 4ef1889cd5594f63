import Foundation
import KubeAPI
import Linux

/// A firewall that refuses incoming connections by default. Martlet opens no port in it, but names the commands.
public enum MachineFirewall: Equatable, Sendable, CustomStringConvertible {
  case ufw, firewalld
  case iptables(program: String)
  /// The chain as nft names it: `inet filter input`.
  case nftables(chain: String)

  public struct Ports: Equatable, Sendable {
    public let range: ClosedRange<Int>
    /// `tcp` or `udp`.
    public let transport: String

    public static func tcp(_ first: Int, to last: Int? = nil) -> Ports {
      Ports(range: first...(last ?? first), transport: "tcp")
    }

    public static func udp(_ port: Int) -> Ports { Ports(range: port...port, transport: "udp") }

    func text(separator: String) -> String {
      range.count == 1 ? "\(range.lowerBound)" : "\(range.lowerBound)\(separator)\(range.upperBound)"
    }
  }

  /// Blocks. Nil where there is none. Without root only ufw's and firewalld's files can be seen.
  public static func detect() -> MachineFirewall? {
    let hasUfw = NodeFiles.text("/etc/ufw/ufw.conf")?.contains("\nENABLED=yes") == true
    guard let chains = try? FirewallRules.baseChains() else {
      return hasUfw ? .ufw : Disk.exists("/run/firewalld") ? .firewalld : nil
    }
    if chains.contains(where: { $0["table"] == "firewalld" }) { return .firewalld }
    for program in FirewallRules.iptablesPrograms(chains).sorted(by: >) {
      guard let input = try? FirewallRules.list(iptables: program)["INPUT"] else { continue }
      // ufw leaves its chains behind when it is disabled.
      if (try? SystemProgram(program).run(["-S", program.hasPrefix("ip6") ? "ufw6-after-input" : "ufw-after-input"]))
        != nil
      {
        if hasUfw { return .ufw }
        if !input.dropsByDefault { continue }
      }
      if input.dropsByDefault || input.rules.contains(.catchAll) { return .iptables(program: program) }
    }
    for chain in chains where chain["hook"] == "input" && FirewallRules.iptablesProgram(of: chain) == nil {
      guard let input = try? FirewallRules.list(nft: chain).chain else { continue }
      if input.dropsByDefault || input.rules.contains(.catchAll) {
        return .nftables(chain: FirewallRules.place(of: chain))
      }
    }
    return nil
  }

  public var description: String {
    switch self {
    case .ufw: "ufw"
    case .firewalld: "firewalld"
    case .iptables: "iptables"
    case .nftables: "nftables"
    }
  }

  /// Since 2.2 firewalld locks its table, which keeps the pods' rule out.
  private static var firewalldReload: String {
    let (path, setting) = ("/etc/firewalld/firewalld.conf", "NftablesTableOwner")
    guard NodeFiles.text(path)?.contains("\n\(setting)=yes") == true else { return "firewall-cmd --reload" }
    return "sed -i 's/^\(setting)=yes/\(setting)=no/' \(path) && systemctl restart firewalld"
  }

  /// Shell commands for the operator.
  public func commands(opening ports: [Ports]) -> [String] {
    switch self {
    case .ufw: ports.map { "ufw allow \($0.text(separator: ":"))/\($0.transport)" }
    case .firewalld:
      ports.map { "firewall-cmd --permanent --add-port=\($0.text(separator: "-"))/\($0.transport)" }
        + [Self.firewalldReload]
    case .iptables(let program):
      ports.map { "\(program) -I INPUT -p \($0.transport) --dport \($0.text(separator: ":")) -j ACCEPT" }
    case .nftables(let chain):
      ports.map { "nft insert rule \(chain) \($0.transport) dport \($0.text(separator: "-")) accept" }
    }
  }
}
