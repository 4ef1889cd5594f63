import ClusterPlan
import Glibc
import Linux
import Machines
import Primitives

/// Finds out what the machine's network has: its address, and whether another node uses it.
public enum MachineNetwork {
  /// The bridge of a node's pods, unless `martlet node --bridge` names another.
  private static let podBridge = "martlet0"

  static var addresses: [IPAddress] { LocalAddresses.current().map { IPAddress(v4Number: $0) } }

  /// Its addresses but the loopback's and those of clusters' bridges.
  static var usableAddresses: [IPAddress] {
    let interfaces = NetworkUsage.interfaces(ofProcess: "self").map(\.name)
    let own = Set(interfaces.filter { $0.hasPrefix("mup") || $0 == podBridge }.flatMap(LocalAddresses.current(of:)))
    return addresses.filter { !$0.isLoopback && !own.contains($0.v4Number) }
  }

  /// The address from which the machine sends to `peer`, or without one by its default route. Nil where no route leads
  /// there: any other address might be that of a bridge of containers or virtual machines, which nobody else reaches.
  static func routedAddress(toward peer: IPAddress?) -> IPAddress? {
    Machine.address(toward: peer ?? Machine.beyondDefaultRoute).flatMap { usableAddresses.contains($0) ? $0 : nil }
  }

  static func survey(for state: MachineState) -> AddressPlan.Addresses {
    AddressPlan.Addresses(usable: usableAddresses, routed: routedAddress(toward: state.peerAddress))
  }

  /// Takes the machine's network for a node of this process, if no other node has it.
  ///
  /// - Parameter hadIt: whether pods of an earlier start may still run in it.
  static func claim(hadIt: Bool) -> Bool {
    guard hadIt || if_nametoindex(podBridge) == 0 else { return false }
    // An abstract socket belongs to the network namespace, and goes with the process.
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
    if_nametoindex(podBridge) != 0 || NodeFiles.text("/proc/self/net/unix")?.contains("@martlet-node") == true
  }
}
