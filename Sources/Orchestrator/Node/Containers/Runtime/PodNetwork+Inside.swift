import CLinux
import Glibc
import Linux
import Primitives

/// The pod's end of its veth pair, for both runtimes. All of it blocks.
extension PodNetwork {
  static func inNetwork(_ path: String, _ body: () throws -> Void) throws {
    let own = try Descriptor(opening: "/proc/thread-self/ns/net", O_RDONLY).release()
    defer { close(own) }
    let other = try Descriptor(opening: path, O_RDONLY).release()
    defer { close(other) }
    try SystemError.check(clinux_setns(other, 0), "enter the pod's network namespace")
    defer { if clinux_setns(own, 0) != 0 { fatalError("a thread is stuck in a pod's network namespace") } }
    try body()
  }

  /// Sets the MTU of both ends of the veth pair.
  static func setMTU(_ mtu: UInt32, of link: String, namespace: String) throws {
    func set(_ link: String) throws {
      var socket = try RouteSocket()
      try socket.setMTU(mtu, of: link)
    }
    try inNetwork(namespace) { try set("eth0") }
    try set(link)
  }

  /// Sets up `eth0` of the calling thread's network namespace.
  static func configureInterface(_ address: IPAddress, gateway: IPAddress) throws {
    guard let index = RouteSocket.index(of: "eth0") else { throw SystemError("find link", "eth0", number: ENODEV) }
    var socket = try RouteSocket()
    // A neighbour must not make itself the pod's router, and the node knows that the addresses are unique.
    for name in ["accept_ra", "accept_redirects", "accept_dad"] {
      try Forwarding.setIfPresent("ipv6/conf/eth0/\(name)", to: 0)
    }
    // Use a host prefix, not the pod CIDR, so that even traffic to neighbouring pods goes through the node. Replies
    // must pass the node too, so that it can restore a Service's address in them.
    try socket.addAddress(address, prefixLength: address.bitWidth, to: index)
    try socket.setUp(index)
    try socket.addRoute(to: CIDR(host: gateway), out: index)
    try socket.addDefaultRoute(via: gateway)
  }
}
