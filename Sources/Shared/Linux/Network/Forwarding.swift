import Glibc

/// Makes the machine a router.
public enum Forwarding {
  public static func isEnabled(isV6: Bool) -> Bool {
    Disk.readLine("/proc/sys/net/" + (isV6 ? "ipv6/conf/all/forwarding" : "ipv4/ip_forward")) == "1"
  }

  public static func enable(isV6: Bool) throws(SystemError) {
    guard isV6 else { return try set("ipv4/ip_forward", to: 1) }
    guard !isEnabled(isV6: true) else { return }
    // A router drops the routes that it learned from advertisements, and would so lose its default route.
    for link in Disk.names(in: "/proc/sys/net/ipv6/conf") where link != "all" && link != "default" {
      let name = "ipv6/conf/\(link)/accept_ra"
      if Disk.readLine("/proc/sys/net/" + name) == "1" { try? set(name, to: 2) }
    }
    try set("ipv6/conf/all/forwarding", to: 1)
  }

  /// Like ``set(_:to:)``, for a setting that a kernel without IPv6 or br_netfilter lacks.
  public static func setIfPresent(_ name: String, to value: Int) throws(SystemError) {
    try Disk.setIfPresent("/proc/sys/net/" + name, to: "\(value)")
  }

  /// - Parameter name: a path below `/proc/sys/net`.
  public static func set(_ name: String, to value: Int) throws(SystemError) {
    try Descriptor(opening: "/proc/sys/net/" + name, O_WRONLY).writeAll(Array("\(value)".utf8))
  }
}
