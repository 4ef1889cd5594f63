import Glibc

/// The machine's own addresses: what is sent to one of them stays here.
public enum LocalAddresses {
  /// The IPv4 addresses of all interfaces, or of one, in the machine's byte order.
  public static func current(of interface: String? = nil) -> [UInt32] {
    all().filter { interface == nil || $0.interface == interface }.map(\.address)
  }

  static func all() -> [(interface: String, address: UInt32)] {
    var first: UnsafeMutablePointer<ifaddrs>?
    guard getifaddrs(&first) == 0 else { return [] }
    defer { freeifaddrs(first) }
    var found: [(interface: String, address: UInt32)] = []
    var next = first
    while let entry = next?.pointee {
      next = entry.ifa_next
      guard let address = entry.ifa_addr, Int32(address.pointee.sa_family) == AF_INET else { continue }
      let number = address.withMemoryRebound(to: sockaddr_in.self, capacity: 1) { $0.pointee.sin_addr.s_addr }
      found.append((String(cString: entry.ifa_name), UInt32(bigEndian: number)))
    }
    return found
  }
}
