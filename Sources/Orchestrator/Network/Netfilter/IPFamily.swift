import Linux
import Primitives

/// IPv4 or IPv6. Prints as nft names the family of a table and the header of a packet: `ip` or `ip6`.
public enum IPFamily: CaseIterable, Sendable, CustomStringConvertible {
  case v4, v6

  public init(_ address: IPAddress) { self = address.isV6 ? .v6 : .v4 }

  /// - Parameter text: a valid address or CIDR.
  public init(of text: String) { self = text.utf8.contains(UInt8(ascii: ":")) ? .v6 : .v4 }

  public var description: String { self == .v6 ? "ip6" : "ip" }
  /// nft's type of an address in a set or map.
  public var addressType: String { self == .v6 ? "ipv6_addr" : "ipv4_addr" }
  /// Stands for every address of the machine.
  public var anyAddress: String { self == .v6 ? "::" : "0.0.0.0" }

  /// False for a kernel that was built or booted without IPv6.
  public static var kernelHasV6: Bool { Disk.exists("/proc/net/if_inet6") }

  /// The canonical text of an address of this family; nil for any other text, which must not reach an nft program.
  public func address(_ text: String) -> String? {
    if self == .v4 { return IPAddress.isV4(text) ? text : nil }
    return IPAddress(text).flatMap { $0.isV6 ? $0.description : nil }
  }

  /// An address as part of the name of a chain or set, which may have no colon.
  public static func identifier(_ address: String) -> String { String(address.map { $0 == ":" ? "_" : $0 }) }

  /// The node's IPv6 addresses whose clients can't be routed to a pod. IPv6 has no `route_localnet`.
  public static let unroutableV6: String = "{ ::1, fe80::/10 }"
}
