import Glibc
import Linux
import Primitives

/// Makes the kernel's routes and the VXLAN link agree with the paths. They outlive the agent.
///
/// ```
/// 10.244.1.0/24 via 192.168.1.12                      by routes
/// 10.244.2.0/24 via 10.244.2.1 dev martlet0-vx        by VXLAN, with a fixed neighbour and forwarding entry
/// 10.244.2.0    via 192.168.1.13                      and beside it the way of the direct probes
/// ```
struct PodRoutes {
  private let settings: NetworkSettings
  private let files: PathFiles
  /// The pod CIDRs in the ``RouteRecord``.
  private(set) var recorded: Set<CIDR>
  /// The peers whose entries this process has given the VXLAN link.
  private var tunnelled: [CIDR: Peer] = [:]

  init(_ settings: NetworkSettings, files: PathFiles) {
    (self.settings, self.files) = (settings, files)
    recorded = RouteRecord(directory: settings.directory).read()
  }

  /// - Parameter isGuarded: whether the rules that drop VXLAN packets from unknown senders are in place.
  /// - Returns: the failures. A direct route that the kernel refuses isn't reported if VXLAN will replace it.
  mutating func apply(_ paths: [PathHealth], to table: RouteTable, isGuarded: Bool) throws -> [PathReport.Problem] {
    var socket = try RouteSocket()
    var problems: [PathReport.Problem] = []
    var link: UInt32?
    if let mtu = paths.first(where: { $0.transport == .vxlan })?.expectedMTU {
      do { link = try ensureTunnel(mtu: mtu, mayCreate: isGuarded, &socket) } catch {
        let remedy = "load the kernel module vxlan, and free UDP port \(settings.options.vxlanPort) or set --vxlan-port"
        problems.append(.init(reason: "VXLANFailed", cause: "\(error)", remedy: remedy))
      }
    }
    let wanted = Set(paths.map(\.peer.podCIDR))
    for podCIDR in recorded.subtracting(wanted) {
      try Self.deleteRoutes(to: podCIDR, &socket)
      if let peer = tunnelled.removeValue(forKey: podCIDR), let link { try? setEntries(of: peer, false, link, &socket) }
    }
    for path in paths {
      do { try route(path, table: table, tunnel: link, &socket) } catch {
        guard path.transport == .vxlan || path.peer.fixedTransport != nil, problems.count < 5 else { continue }
        problems.append(.init(reason: "RouteFailed", cause: "\(error)", remedy: "check this machine's link and routes"))
      }
    }
    if !paths.contains(where: { $0.transport == .vxlan }) { try socket.delete(settings.tunnel) }
    if wanted != recorded {
      // On a full disk the routes work all the same.
      recorded = wanted
      try RouteRecord(directory: settings.directory).write(wanted)
    }
    return problems
  }

  static func remove(directory: String) throws(SystemError) {
    var socket = try RouteSocket()
    let record = RouteRecord(directory: directory)
    for podCIDR in record.read() { try deleteRoutes(to: podCIDR, &socket) }
    try record.write([])
  }

  private static func deleteRoutes(to podCIDR: CIDR, _ socket: inout RouteSocket) throws(SystemError) {
    try socket.deleteRoute(to: podCIDR)
    try socket.deleteRoute(to: CIDR(host: podCIDR.first))
  }

  private mutating func route(_ path: PathHealth, table: RouteTable, tunnel: UInt32?, _ socket: inout RouteSocket)
    throws
  {
    let (peer, probed) = (path.peer, CIDR(host: path.peer.podCIDR.first))
    func routeDirectly(_ block: CIDR) throws {
      let current = table.toPods[block]
      switch peer.hop {
      case .neighbour(let address)?:
        if current?.gateway != address { try socket.addRoute(to: block, via: address) }
      case .router(let address, let link)? where peer.tunnelObstacle == nil:
        if current?.gateway != address { try socket.addRoute(to: block, via: address, out: link) }
      default:
        // Without VXLAN, the way through a router is the operator's to choose.
        if current?.interface == settings.tunnel { try socket.deleteRoute(to: block) }
      }
    }
    guard path.transport == .vxlan, let tunnel else {
      if table.toPods[probed] != nil { try socket.deleteRoute(to: probed) }
      return try routeDirectly(peer.podCIDR)
    }
    // Without this route a direct probe would take the tunnel, and be mistaken for a success. So if the direct route
    // can't be added, add a route to a next hop that doesn't exist.
    do { try routeDirectly(probed) } catch {
      try? socket.addRoute(to: probed, via: probed.first, out: tunnel)
    }
    guard tunnelled[peer.podCIDR] != peer || table.toPods[peer.podCIDR]?.link != tunnel else { return }
    try setEntries(of: peer, true, tunnel, &socket)
    try socket.addRoute(to: peer.podCIDR, via: Self.nextHop(of: peer), out: tunnel)
    tunnelled[peer.podCIDR] = peer
  }

  /// IPv6 refuses a next hop that another link's route covers, unless it is link-local.
  private static func nextHop(of peer: Peer) -> IPAddress {
    let linkLocal = IPAddress(bytes: [0xFE, 0x80, 0, 0, 0, 0, 0, 0, 0, 0] + peer.tunnelHardwareAddress)
    return (peer.podCIDR.isV6 ? linkLocal : nil) ?? peer.podCIDR[1]
  }

  private func setEntries(of peer: Peer, _ isPresent: Bool, _ link: UInt32, _ socket: inout RouteSocket) throws {
    let hardware = peer.tunnelHardwareAddress
    let entries: [(IPAddress, RouteSocket.NeighbourTable)] = [
      (Self.nextHop(of: peer), .nextHops), (peer.address, .forwarding),
    ]
    for (address, table) in entries {
      try socket.setNeighbour(address, hardwareAddress: hardware, in: table, of: link, isPresent: isPresent)
    }
  }

  private func ensureTunnel(mtu: Int, mayCreate: Bool, _ socket: inout RouteSocket) throws -> UInt32? {
    let (name, node, port) = (settings.tunnel, settings.node, settings.options.vxlanPort)
    guard let local = node.addresses.first else { return nil }
    let configuration = "\(local) \(port) \(node.podCIDRs)"
    if mayCreate, RouteSocket.index(of: name) == nil || files.tunnelConfiguration != configuration {
      try socket.delete(name)
      try socket.createVXLAN(
        name, id: NetworkSettings.vxlanID, port: port, local: local, hardwareAddress: node.tunnelHardwareAddress)
      try Forwarding.setIfPresent("ipv6/conf/\(name)/accept_ra", to: 0)
      try? Forwarding.set("ipv6/conf/\(name)/disable_ipv6", to: node.podCIDRs.contains(where: \.isV6) ? 0 : 1)
      try files.write(tunnelConfiguration: configuration)
    }
    guard let link = RouteSocket.index(of: name) else { return nil }
    try socket.setMTU(UInt32(max(mtu, Peer.leastMTU(for: node.podCIDRs))), of: name)
    try socket.setUp(link)
    // The source of the machine's own and of masqueraded packets, so that the answers take the tunnel too.
    let present = Machine.addresses(of: name)
    for gateway in node.podCIDRs.map({ $0[1] }) where !present.contains(gateway) {
      try socket.addAddress(gateway, prefixLength: gateway.bitWidth, to: link)
    }
    return link
  }
}
