import Glibc

/// Lets connections to 127.0.0.1 be led to pods, and keeps everybody else away from the loopback.
///
/// Such a connection leaves the machine with the source 127.0.0.1 until it is masqueraded, and its answers get that
/// destination back before they are routed. The kernel allows both only with `route_localnet`. That setting also makes
/// it accept a neighbour's packets to 127.0.0.1, where services listen that trust their callers (CVE-2020-8558). So
/// whoever sets it has the guard in its table first, and clears it before the table goes.
public enum LoopbackRouting {
  /// A chain that drops what arrives with a loopback address. It runs before any address is translated: answers to
  /// the machine's own connections don't have one yet.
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
