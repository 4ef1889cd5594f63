import CLinux
import Glibc
import Linux
import Machines
import Netfilter
import Primitives

/// The network of several nodes on one machine: a bridge, and a veth pair to each node's network namespace.
///
/// Each node has a network namespace of its own, as a machine would; the bridge is the wire between them, and
/// the machine itself is on it with the block's first address.
public struct ClusterBridge: Sendable {
  public let name: String
  /// One for each of the cluster's families, the primary one first.
  public let blocks: [CIDR]

  /// The machine's own address on the bridge.
  public var address: IPAddress { blocks[0][1] }
  /// The addresses of a node, counted from zero.
  public func addresses(ofNode index: Int) -> [IPAddress] { blocks.map { $0[11 + index] } }

  /// Creates the bridge. An existing bridge with these addresses is kept, along with the nodes attached to it.
  ///
  /// - Parameter alias: an additional address that the machine treats as its own.
  public func ensure(alias: IPAddress?) throws {
    var socket = try RouteSocket()
    if Set(Machine.addresses(of: name)) != Set(blocks.map { $0[1] } + [alias ?? address]) {
      for index in 0..<UpOptions.mostNodes { try socket.delete(cable(index)) }
      try socket.delete(name)
      try socket.createBridge(name)
    }
    guard let index = RouteSocket.index(of: name) else {
      throw SystemError("find link", name, number: ENODEV)
    }
    try socket.setHardwareAddress(of: index, from: address)
    try socket.setUp(index)
    for block in blocks {
      try socket.addAddress(block[1], prefixLength: block.prefixLength, to: index)
      try Forwarding.enable(isV6: block.isV6)
    }
    if let alias { try socket.addAddress(alias, prefixLength: alias.bitWidth, to: index, isDeprecated: true) }
  }

  public func isPlugged(_ index: Int) -> Bool { RouteSocket.index(of: cable(index)) != nil }

  private func cable(_ index: Int) -> String { "\(name)n\(index)" }

  /// Attaches a process's network namespace to the bridge, as the node with this index.
  public func plug(_ index: Int, pid: pid_t) throws {
    var socket = try RouteSocket()
    let cable = cable(index)
    try socket.delete(cable)
    let address = addresses(ofNode: index)[0]
    try socket.createPair(
      cable, peer: NodeSpace.link, peerHardwareAddress: [0x0A, 0x5A] + address.bytes.suffix(4),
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
    guard let node = addresses(ofNode: index).first(where: { $0.isV6 == block.isV6 }), var socket = try? RouteSocket()
    else { return false }
    do throws(SystemError) {
      try socket.addRoute(to: block, via: node, isExclusive: true)
      return true
    } catch {
      return false
    }
  }

  /// Removes the bridge and with it all routes over it, and its nftables tables.
  public static func remove(name: String) async {
    if var socket = try? RouteSocket() { try? socket.delete(name) }
    for ip in ["ip", "ip6"] { try? await NftCommand.run("add table \(ip) \(name)\ndelete table \(ip) \(name)\n") }
  }
}

/// A node's network namespace, seen from inside.
public enum NodeSpace {
  static let link = "eth0"

  /// Waits for the veth pair from a `ClusterBridge`, and configures the namespace.
  ///
  /// - Parameters:
  ///   - addresses: one for each family.
  ///   - gateways: likewise, the primary one first.
  ///   - neighbours: the machine's other addresses. The node in the machine's network uses them, and routes to its pods
  ///     need them to be on-link.
  /// - Throws: `SystemError` if the veth pair doesn't appear within 5 minutes.
  public static func configure(addresses: [CIDR], gateways: [IPAddress], neighbours: [IPAddress]) throws {
    var socket = try RouteSocket()
    if let loopback = RouteSocket.index(of: "lo") { try socket.setUp(loopback) }
    var index: UInt32?
    for _ in 0..<30_000 {
      index = RouteSocket.index(of: link)
      if index != nil { break }
      usleep(10_000)
    }
    guard let index else { throw SystemError("wait for link", link, number: ETIMEDOUT) }
    try socket.setUp(index)
    for own in addresses { try socket.addAddress(own.address, prefixLength: own.prefixLength, to: index) }
    // IPv6 answers a neighbour solicitation only on the link that has the address.
    for neighbour in neighbours where !neighbour.isV6 { try socket.addRoute(to: CIDR(host: neighbour), out: index) }
    for gateway in gateways.reversed() { try socket.addDefaultRoute(via: gateway) }
  }

  /// Whether the namespace of a process is set up: it has the primary family's default route, which comes last.
  public static func isConfigured(pid: pid_t, isV6: Bool) -> Bool {
    (NodeFiles.text("/proc/\(pid)/net/\(isV6 ? "ipv6_route" : "route")") ?? "").split(separator: "\n").contains {
      line in
      let words = line.split(whereSeparator: \.isWhitespace)
      return words.count > 2 && words.contains(link[...]) && words[1].allSatisfy { $0 == "0" }
    }
  }
}
