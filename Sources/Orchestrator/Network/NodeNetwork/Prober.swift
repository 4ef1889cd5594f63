import Linux
import Primitives

/// Sends each kind of probe from the address that it tests.
struct Prober {
  private let settings: NetworkSettings
  /// By source address.
  private var sockets: [IPAddress: PingSocket] = [:]

  init(_ settings: NetworkSettings) { self.settings = settings }

  /// Gives the bridge the addresses of the direct probes, and opens the sockets.
  mutating func prepare() throws(SystemError) {
    let present = Machine.addresses(of: settings.bridge)
    for podCIDR in settings.node.podCIDRs {
      if !present.contains(podCIDR[0]), let bridge = RouteSocket.index(of: settings.bridge) {
        var socket = try RouteSocket()
        try socket.addAddress(podCIDR[0], prefixLength: podCIDR.address.bitWidth, to: bridge, isDeprecated: true)
      }
      for source in [podCIDR[0], podCIDR[1]] where sockets[source] == nil {
        sockets[source] = try PingSocket(source: source)
      }
    }
    if let own = settings.node.addresses.first, sockets[own] == nil { sockets[own] = try? PingSocket(source: own) }
  }

  func answers() -> [UInt64] { sockets.values.flatMap { $0.receive(limit: 4 * ProbeSchedule.Limits.probes) } }

  func send(_ probe: ProbeSchedule.Probe) {
    let (node, other) = (settings.node, probe.peer.podCIDR)
    let own = node.podCIDRs.first { $0.isV6 == other.isV6 }
    let (source, target, size): (IPAddress?, IPAddress, Int) =
      switch probe.kind {
      case .pods, .privateTunnel: (own?[1], other[1], 0)
      case .size(let bytes): (own?[1], other[1], bytes)
      case .direct: (own?[0], other[0], 0)
      case .machine: (node.addresses.first, probe.peer.address, 0)
      }
    guard let source, let socket = sockets[source] else { return }
    guard probe.kind == .privateTunnel else { return socket.send(probe.token, to: target, size: size) }
    guard let local = node.addresses.first, let remote = probe.peer.untriedAddress else { return }
    let packet = TunnelProbe(
      source: source, target: target, sourceHardwareAddress: node.tunnelHardwareAddress,
      targetHardwareAddress: probe.peer.tunnelHardwareAddress, request: socket.request(probe.token, size: size))
    packet.send(from: local, to: remote, port: settings.options.vxlanPort)
  }

  /// Whether the kernel answers the other nodes' probes.
  var answersPings: Bool {
    !settings.node.podCIDRs.contains {
      Disk.readLine("/proc/sys/net/" + ($0.isV6 ? "ipv6/icmp/echo_ignore_all" : "ipv4/icmp_echo_ignore_all")) == "1"
    }
  }
}
