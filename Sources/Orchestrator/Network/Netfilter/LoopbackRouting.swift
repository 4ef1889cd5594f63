import Glibc

/// Allows connections to 127.0.0.1 to be forwarded to pods, while blocking outside access to the loopback addresses.
///
/// Such a connection leaves the machine with the source 127.0.0.1 until it is masqueraded, and its replies get that
/// destination back before they are routed. The kernel allows both only with `route_localnet`. That setting also makes
/// the kernel accept a neighbour's packets to 127.0.0.1, where services that trust their callers listen
/// (CVE-2020-8558). So a caller must add the guard chain to its table before it enables the setting, and must disable
/// the setting before it deletes the table.
public enum LoopbackRouting {
  /// A chain that drops incoming packets with a loopback address. It runs before NAT, when replies to the machine's own
  /// connections don't have a loopback address yet.
  public static func guardChain(in table: String) -> [String] {
    [
      "add chain \(table) loopback { type filter hook prerouting priority -300 ; }",
      "add rule \(table) loopback ip daddr 127.0.0.0/8 iifname != \"lo\" drop",
      "add rule \(table) loopback ip saddr 127.0.0.0/8 iifname != \"lo\" drop",
    ]
  }

  /// Sets `route_localnet`; false if that can't be done.
  @discardableResult
  public static func set(_ isOn: Bool, interface: String = "all") -> Bool {
    let file = open("/proc/sys/net/ipv4/conf/\(interface)/route_localnet", O_WRONLY | O_CLOEXEC)
    guard file >= 0 else { return false }
    defer { close(file) }
    return write(file, isOn ? "1" : "0", 1) == 1
  }
}
