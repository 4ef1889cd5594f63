import CLinux
import Glibc
import Linux
import Primitives

/// The network of several nodes on one machine: a bridge, and a cable to each node's network namespace.
///
/// Each node has a network namespace of its own, as a machine would; the bridge is the wire between them, and
/// the machine itself is on it with the block's first address.
public struct ClusterBridge: Sendable {
  public let name: String
  public let block: CIDR

  public init(name: String, block: CIDR) {
    self.name = name
    self.block = block
  }

  /// The machine's own address on the bridge.
  public var address: IPAddress { block[1] }
  /// The address of a node, counted from zero.
  public func address(ofNode index: Int) -> IPAddress { block[11 + index] }

  /// The block for the bridge of this name: `last` or, failing that, the first of the blocks `172.30.N.0/24` in which no
  /// other address of this machine lies.
  public static func block(for name: String, last: CIDR?) -> CIDR? {
    let own = Machine.addresses(of: name)
    let taken = Machine.addresses().filter { !own.contains($0) }
    return ([last] + (0..<256).map { CIDR(v4Network: "172.30.\($0).0/24") }).compactMap { $0 }
      .first { block in !taken.contains(where: block.contains) }
  }

  /// Makes the bridge. One that is there with this address stays, with the nodes on it.
  public func ensure() throws {
    var socket = try RouteSocket()
    if Machine.addresses(of: name) != [address] {
      try socket.delete(name)
      try socket.createBridge(name)
    }
    guard let index = RouteSocket.index(of: name) else {
      throw SystemError("find link", name, number: ENODEV)
    }
    try socket.setHardwareAddress(of: index, from: address)
    try socket.addAddress(address, prefixLength: block.prefixLength, to: index)
    try socket.setUp(index)
    try Descriptor(opening: "/proc/sys/net/ipv4/ip_forward", O_WRONLY).writeAll(Array("1".utf8))
  }

  public func isPlugged(_ index: Int) -> Bool { RouteSocket.index(of: cable(index)) != nil }

  private func cable(_ index: Int) -> String { "\(name)n\(index)" }

  /// Connects the network namespace of a process as a node.
  public func plug(_ index: Int, pid: pid_t) throws {
    var socket = try RouteSocket()
    let cable = cable(index)
    try socket.delete(cable)
    let address = address(ofNode: index)
    try socket.createPair(
      cable, peer: NodeSpace.link, peerHardwareAddress: [0x0A, 0x5A] + address.bytes,
      mtu: Machine.outboundMTU(), inNamespaceOf: pid)
    guard let link = RouteSocket.index(of: cable), let bridge = RouteSocket.index(of: name) else {
      throw SystemError("find link", cable, number: ENODEV)
    }
    try socket.setUp(link, master: bridge)
  }

  /// Lets the machine itself reach a block of addresses through a node.
  ///
  /// - Returns: false if it is routed elsewhere already.
  public func route(_ block: CIDR, toNode index: Int) -> Bool {
    guard var socket = try? RouteSocket() else { return false }
    do throws(SystemError) {
      try socket.addRoute(to: block, via: address(ofNode: index), isExclusive: true)
      return true
    } catch {
      return false
    }
  }

  /// Removes the bridge and with it all routes over it.
  public static func remove(name: String) {
    guard var socket = try? RouteSocket() else { return }
    try? socket.delete(name)
  }
}

/// A node's network namespace, seen from inside.
public enum NodeSpace {
  static let link = "eth0"

  /// Waits for the cable of a `ClusterBridge` and sets the namespace up.
  ///
  /// - Parameter neighbour: another address of the machine. Its own node has it, and routes to pods need it on the link.
  /// - Throws: `SystemError` if the cable doesn't come within 5 minutes.
  public static func configure(
    address: IPAddress, prefixLength: Int, gateway: IPAddress, neighbour: IPAddress? = nil
  ) throws {
    var socket = try RouteSocket()
    if let loopback = RouteSocket.index(of: "lo") { try socket.setUp(loopback) }
    var index: UInt32?
    for _ in 0..<30_000 {
      index = RouteSocket.index(of: link)
      if index != nil { break }
      usleep(10_000)
    }
    guard let index else { throw SystemError("wait for link", link, number: ETIMEDOUT) }
    try socket.addAddress(address, prefixLength: prefixLength, to: index)
    try socket.setUp(index)
    if let neighbour, let block = CIDR(v4Network: "\(neighbour)/32") { try socket.addRoute(to: block, out: index) }
    try socket.addDefaultRoute(via: gateway)
  }

  /// Whether the namespace of a process is set up: it has a default route.
  public static func isConfigured(pid: pid_t) -> Bool {
    guard let bytes = try? Disk.read("/proc/\(pid)/net/route", limit: 64 << 10) else { return false }
    return String(decoding: bytes, as: UTF8.self).split(separator: "\n").contains { line in
      let words = line.split(separator: "\t")
      return words.count > 2 && words[0] == "eth0" && words[1] == "00000000"
    }
  }
}
