import ClusterPlan
import NodeNetwork
import Primitives

extension MachineFirewall {
  /// Shell commands for the operator.
  ///
  /// - Parameter virtualIP: one for which the machine runs keepalived, whose protocol has no port.
  public func commands(opening ports: [Ports], andVRRPFor virtualIP: IPAddress?) -> [String] {
    guard let virtualIP else { return commands(opening: ports) }
    let rule: [String] =
      switch self {
      // Older releases of ufw don't know the protocol, so the rule names its multicast group.
      case .ufw: ["ufw allow to \(VirtualIPPlan.group(of: virtualIP)) comment VRRP"]
      case .firewalld: ["firewall-cmd --permanent --add-protocol=112"]
      case .iptables(let program): ["\(program) -I INPUT -p 112 -j ACCEPT"]
      case .nftables(let chain): ["nft insert rule \(chain) meta l4proto 112 accept"]
      }
    // firewalld's last command makes the earlier ones count.
    return rule + commands(opening: ports)
  }
}
