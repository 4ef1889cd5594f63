import Glibc
import Primitives

extension Machine {
  /// The MTU for an interface whose packets leave by the default route, or by the link that has `address`.
  ///
  /// At most Ethernet's 1,500: other machines may have no jumbo frames.
  public static func outboundMTU(alsoBy address: IPAddress? = nil) -> UInt32 {
    let sources = [address, self.address(toward: beyondDefaultRoute), self.address(toward: beyondDefaultRouteV6)]
    let links = LocalAddresses.all().filter { sources.contains($0.address) }
    return links.compactMap { mtu(of: $0.interface) }.reduce(1_500, min)
  }

  /// Reads a link's MTU with an ioctl, because `/sys` may show another network namespace. Source: netdevice(7).
  public static func mtu(of link: String) -> UInt32? {
    let handle = socket(AF_INET, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    defer { close(handle) }
    var request = ifreq()
    withUnsafeMutableBytes(of: &request.ifr_ifrn) { $0.copyBytes(from: link.utf8.prefix($0.count - 1)) }
    return ioctl(handle, UInt(SIOCGIFMTU), &request) == 0 ? UInt32(clamping: request.ifr_ifru.ifru_mtu) : nil
  }
}
