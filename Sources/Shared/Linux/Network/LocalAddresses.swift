import Glibc
import Primitives

/// The machine's own addresses: what is sent to one of them stays here.
public enum LocalAddresses {
  public struct Entry: Sendable, Hashable {
    public let interface: String
    /// The address, with the prefix length of its subnet.
    public let subnet: CIDR
    public let isUp: Bool

    public var address: IPAddress { subnet.address }
  }

  /// Both families, IPv4 first. IPv6's link-local addresses are left out: they mean nothing without a zone.
  public static func all() -> [Entry] {
    var first: UnsafeMutablePointer<ifaddrs>?
    guard getifaddrs(&first) == 0 else { return [] }
    defer { freeifaddrs(first) }
    var found: [Entry] = []
    var next = first
    while let entry = next?.pointee {
      next = entry.ifa_next
      guard let address = entry.ifa_addr.flatMap({ IPAddress(socketAddress: $0) }),
        !(address.isV6 && address.isLinkLocal)
      else { continue }
      let mask = entry.ifa_netmask.flatMap { IPAddress(socketAddress: $0) }
      let subnet = CIDR(address, prefixLength: mask?.number.nonzeroBitCount ?? address.bitWidth)
      let isUp = entry.ifa_flags & UInt32(IFF_UP) != 0
      found.append(Entry(interface: String(cString: entry.ifa_name), subnet: subnet, isUp: isUp))
    }
    return found
  }
}
