import ClusterPlan
import Glibc
import Linux
import Machines
import NodeNetwork
import Primitives

/// Finds out what the machine's network has: its address, and whether another node uses it.
public enum MachineNetwork {
  /// Whether one of a node's network links exists. A bridge renamed with `martlet node --bridge` isn't recognized.
  private static var hasNodeLink: Bool { if_nametoindex("martlet0") != 0 || if_nametoindex(NameServerLink.name) != 0 }

  static var addresses: [IPAddress] { Machine.addresses() }

  /// The addresses of an interface that a node can have.
  public static func addresses(on interface: String, isV6: Bool) -> [IPAddress] {
    usable(isV6: isV6).filter { $0.interface == interface && !$0.address.isLinkLocal }.map(\.address)
  }

  /// The machine's addresses of one family, except loopback addresses, those of cluster bridges, and temporary or
  /// tentative IPv6 addresses.
  private static func usable(isV6: Bool) -> [LocalAddresses.Entry] {
    // A line has the address and, fifth, its flags. 0x01 is a privacy address, 0x40 one that can't be bound yet.
    let lines = (isV6 ? NodeFiles.text("/proc/self/net/if_inet6") ?? "" : "").split(separator: "\n")
    let passing = lines.map { $0.split(separator: " ") }
      .filter { $0.count > 4 && (Int($0[4], radix: 16) ?? 0) & 0x41 != 0 }.map { UInt128($0[0], radix: 16) }
    return LocalAddresses.all().filter {
      $0.address.isV6 == isV6 && !$0.address.isLoopback && !UsedNetwork.isClusterLink($0.interface)
        && !passing.contains($0.address.number)
    }
  }

  /// The source address for packets to `peer`, or of the default route if `peer` is nil. Nil if there is no such route:
  /// any other address might belong to a container or VM bridge, which other machines can't reach.
  static func routedAddress(toward peer: IPAddress?, isV6: Bool) -> IPAddress? {
    let beyond = isV6 ? Machine.beyondDefaultRouteV6 : Machine.beyondDefaultRoute
    guard let source = Machine.address(toward: peer?.isV6 == isV6 ? peer ?? beyond : beyond) else { return nil }
    let usable = usable(isV6: isV6)
    // The kernel prefers a privacy address to the stable one of the same subnet.
    return (usable.first { $0.address == source } ?? usable.first { isV6 && $0.subnet.contains(source) })?.address
  }

  /// Whether a new cluster has to use IPv6. Routes are checked before addresses, because the IPv4 address of Docker's
  /// bridge doesn't mean that the machine has IPv4 connectivity.
  public static var lacksIPv4: Bool {
    guard routedAddress(toward: nil, isV6: false) == nil else { return false }
    return routedAddress(toward: nil, isV6: true) != nil || usable(isV6: false).isEmpty && !usable(isV6: true).isEmpty
  }

  static func survey(for state: MachineState) -> AddressPlan.Addresses {
    let isV6 = state.network?.isV6 == true
    let (virtual, routed) = (state.network?.virtualIP, routedAddress(toward: state.peerAddress, isV6: isV6))
    return AddressPlan.Addresses(
      usable: usable(isV6: isV6).map(\.address).filter { $0 != virtual }, routed: routed == virtual ? nil : routed)
  }

  /// A dual-stack node's address of the second family: the given one, the last one, one on the interface of `first`,
  /// or the default route's.
  static func secondAddress(beside first: IPAddress, state: MachineState, given: [IPAddress]) -> IPAddress? {
    guard let isV6 = state.network?.pods.dropFirst().first?.isV6 else { return nil }
    if let address = given.first(where: { $0.isV6 == isV6 && !$0.isLoopback }) { return address }
    guard let interface = usable(isV6: first.isV6).first(where: { $0.address == first })?.interface else { return nil }
    let usable = usable(isV6: isV6)
    let found = usable.first { "\($0.address)" == state.secondAddress } ?? usable.first { $0.interface == interface }
    return found?.address ?? routedAddress(toward: nil, isV6: isV6)
  }

  /// Takes the machine's network for a node of this process, if no other node has it.
  ///
  /// - Parameter hadIt: whether pods of an earlier start may still run in it.
  static func claim(hadIt: Bool) -> Bool {
    guard hadIt || !hasNodeLink else { return false }
    // An abstract socket serves as the lock: it is scoped to the network namespace, and closed when the process exits.
    let handle = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    let address = withUnsafeBytes(of: sa_family_t(AF_UNIX)) { Array($0) } + Array("\0martlet-node".utf8)
    let bound = address.withUnsafeBytes {
      bind(handle, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
    }
    if bound != 0 { close(handle) }
    return bound == 0
  }

  /// Whether a node runs in the machine's network.
  public static var hasNode: Bool {
    hasNodeLink || NodeFiles.text("/proc/self/net/unix")?.contains("@martlet-node") == true
  }
}
