import Glibc
import Linux

/// Forwards connections to 127.0.0.1 to pods, without the sysctl `route_localnet`.
///
/// Such a connection leaves the machine with the source 127.0.0.1 until it is masqueraded, and its replies get that
/// destination back before they are routed. The kernel routes neither, unless `route_localnet` is on. But that setting
/// also makes it accept a neighbour's packets to 127.0.0.1, where services that trust their callers listen
/// (CVE-2020-8558), and it outlives any nftables rule that guards it.
///
/// So a packet has another address just while it is routed, and conntrack gives the real one back:
///
/// ```
/// request   source 127.0.0.1 ─▶ stand-in ─▶ DNAT, routing ─▶ 127.0.0.1 ─▶ firewalls, masquerading
/// reply     masquerading undone: destination 127.0.0.1 ─▶ the node's address ─▶ routing ─▶ 127.0.0.1 ─▶ firewalls
/// ```
public enum LoopbackRouting {
  /// The source that a NAT rule sees for a connection from the loopback. Source: RFC 7600, the IPv4 dummy address.
  public static let standIn: String = "192.0.0.8"

  private static let guardName: String = "loopback"
  private static let replyName: String = "loopback-reply"
  private static let hide: String = "ip saddr set \(standIn)"
  private static let restore: String = "ip saddr \(standIn) ct direction original ip saddr set ct original ip saddr"

  /// The chains that carry a connection whose first packet has passed ``outputRules(around:)``. NAT has priority -100.
  public static func chains(in table: String) -> [String] {
    let reply: String = "ct status snat ct direction reply"
    let chains: [(name: String, hook: String, rule: String)] = [
      ("loopback-request", "output priority -102", "ip saddr 127.0.0.0/8 ct status dnat ct direction original \(hide)"),
      ("loopback-routed", "output priority -99", restore),
      (replyName, "prerouting priority -99", "ip daddr 127.0.0.0/8 \(reply) ip daddr set ct reply ip daddr"),
      (
        "loopback-arrived", "input priority -300",
        "\(reply) ct original ip saddr 127.0.0.0/8 ip daddr set ct original ip saddr"
      ),
    ]
    return chains.flatMap { name, hook, rule in
      ["add chain \(table) \(name) { type filter hook \(hook) ; }", "add rule \(table) \(name) \(rule)"]
    }
  }

  /// The rules of a NAT chain at the hook `output`. Other programs' NAT rules never see the stand-in.
  ///
  /// - Parameter jump: leads to the rules that translate.
  public static func outputRules(around jump: String) -> [String] { ["ip saddr 127.0.0.0/8 \(hide)", jump, restore] }

  /// A chain that drops incoming packets with a loopback address, in case another program has set `route_localnet`. It
  /// runs before NAT, when replies to the machine's own connections don't have a loopback address yet.
  public static func guardChain(in table: String) -> [String] {
    [
      "add chain \(table) \(guardName) { type filter hook prerouting priority -300 ; }",
      "add rule \(table) \(guardName) ip daddr 127.0.0.0/8 iifname != \"lo\" drop",
      "add rule \(table) \(guardName) ip saddr 127.0.0.0/8 iifname != \"lo\" drop",
    ]
  }

  /// Turns `route_localnet` off if the table is one of a release before 0.5, which turned the setting on. Otherwise
  /// the setting is another program's.
  public static func turnOffLeftover(of table: String, run: (String) async throws -> Void = NftCommand.run) async {
    guard Disk.readLine(path("all")) == "1", await !NftCommand.isMissing(chain: "\(table) \(guardName)", run: run),
      await NftCommand.isMissing(chain: "\(table) \(replyName)", run: run)
    else { return }
    turnOff(interface: "all")
  }

  /// Turns `route_localnet` off.
  public static func turnOff(interface: String) {
    let file: Int32 = open(path(interface), O_WRONLY | O_CLOEXEC)
    guard file >= 0 else { return }
    defer { close(file) }
    _ = write(file, "0", 1)
  }

  private static func path(_ interface: String) -> String { "/proc/sys/net/ipv4/conf/\(interface)/route_localnet" }
}
