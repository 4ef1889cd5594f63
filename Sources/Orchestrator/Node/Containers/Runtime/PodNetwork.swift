import Glibc
import Linux
import Primitives
import Synchronization

/// Gives each pod an address on the node's bridge.
///
/// The first address of the node's block belongs to the bridge, which is the pods' gateway and by which
/// the node itself reaches them; the last is the source of the Ingress controller; the others are the pods'. A pod's
/// cable ends here on the bridge and there in the pod's network namespace as `eth0`. When the namespace
/// goes, the kernel removes the cable, so that nothing is left behind even if nobody cleans up.
///
/// Which addresses are taken is not written down here: the sandboxes' records hold them, and the runtime
/// reserves them again when it starts.
///
/// After a reboot the API still has each pod's old address. Given to another pod, that address would get the first
/// one's traffic and network policies until both have told their status. So a pod gets its last address again.
public final class PodNetwork: Sendable {
  public struct Settings: Sendable {
    /// The node's own block of pod addresses.
    public var block: CIDR
    /// The bridge's name, at most 15 bytes.
    var bridge: String
    /// The addresses of services: whoever on the node sends there is routed to the bridge, where the
    /// service proxy's rules see it.
    var services: [CIDR] = []
    var nodeAddress: IPAddress?
    /// The block of the other family, in a dual-stack cluster. A pod has the same offset in both.
    var secondBlock: CIDR?

    public var blocks: [CIDR] { [block] + (secondBlock.map { [$0] } ?? []) }
  }

  public let settings: Settings
  private let state = Mutex(State())

  private struct State {
    var taken: Set<IPAddress> = []
    /// The uid of the pod that had each address last, in an earlier run.
    var formerOwners: [IPAddress: String] = [:]
    /// The offset in the block after the address given last: an address rests as long as possible
    /// before somebody else gets it.
    var next = 2
    var isPrepared = false
    /// Nil until the paths to other nodes are known.
    var mtu: UInt32?
  }

  init(_ settings: Settings) { self.settings = settings }

  public var gateway: IPAddress { settings.block[1] }

  /// The MTU for pods.
  var mtu: UInt32 {
    get { state.withLock { $0.mtu } ?? Machine.outboundMTU(alsoBy: settings.nodeAddress) }
    set { state.withLock { $0.mtu = newValue } }
  }

  /// The address of the other family for the pod that has `address`.
  func secondAddress(for address: IPAddress) -> IPAddress? {
    settings.secondBlock?[Int(truncatingIfNeeded: address.number &- settings.block.first.number)]
  }

  /// Takes a free address: the pod's own of an earlier run, else one that was nobody's, else any.
  func allocate(for podUID: String) throws -> IPAddress {
    try state.withLock { state in
      let last = settings.blocks.map(\.size).reduce(1 << 16, min) - 2
      guard last >= 2 else {
        throw RuntimeError(.network, "the CIDR \(settings.block) has no addresses for pods")
      }
      if let own = state.formerOwners.first(where: { $0.value == podUID && !state.taken.contains($0.key) })?.key {
        state.formerOwners[own] = nil
        state.taken.insert(own)
        return own
      }
      for avoidsFormer in [true, false] {
        for _ in 2...last {
          let address = settings.block[state.next]
          state.next = state.next >= last ? 2 : state.next + 1
          if avoidsFormer, state.formerOwners[address] != nil { continue }
          guard state.taken.insert(address).inserted else { continue }
          state.formerOwners[address] = nil
          return address
        }
      }
      throw RuntimeError(.network, "all addresses of \(settings.block) are in use")
    }
  }

  /// Notes the address that a pod had in an earlier run. Call it for the oldest sandbox first.
  func remember(_ address: IPAddress, of podUID: String) {
    guard settings.block.size > 3, (settings.block[2]...settings.block[settings.block.size - 2]).contains(address)
    else { return }
    state.withLock { state in
      state.formerOwners = state.formerOwners.filter { $0.value != podUID }
      state.formerOwners[address] = podUID
    }
  }

  /// Whether a sandbox of an earlier run can go on: not where the node has got another block since.
  func fits(_ sandbox: SandboxRecord) -> Bool {
    guard let address = sandbox.address else { return true }
    return settings.block.contains(address) && sandbox.gateway == gateway
      && (sandbox.secondAddress == nil || sandbox.secondAddress == secondAddress(for: address))
  }

  /// Marks an address that a sandbox of an earlier run holds.
  func reserve(_ address: IPAddress) {
    state.withLock { _ = $0.taken.insert(address) }
  }

  func release(_ address: IPAddress) {
    state.withLock { _ = $0.taken.remove(address) }
  }

  /// The name of a sandbox's end of the cable on the node.
  public static func linkName(_ id: SandboxID) -> String { "mt" + id.rawValue.prefix(12) }

  /// A pod's MAC address. It is locally administered, and derived from the pod's lowest IP address, so that a
  /// neighbour's stale entry stays right when that address passes on.
  public static func hardwareAddress(for address: IPAddress) -> [UInt8] { [0x0A, 0x58] + address.bytes.suffix(4) }

  /// Connects the network namespace of `pid`. What is inside, the shim configures.
  func attach(_ id: SandboxID, pid: pid_t, address: IPAddress) throws {
    do {
      try state.withLock { state in
        if !state.isPrepared || RouteSocket.index(of: settings.bridge) == nil {
          try prepareBridge()
          state.isPrepared = true
        }
      }
      var socket = try RouteSocket()
      let name = Self.linkName(id)
      try socket.createPair(
        name, peer: "eth0", peerHardwareAddress: Self.hardwareAddress(for: address),
        mtu: mtu, inNamespaceOf: pid)
      guard let index = RouteSocket.index(of: name),
        let bridge = RouteSocket.index(of: settings.bridge)
      else { throw SystemError("find link", name, number: ENODEV) }
      try socket.setUp(index, master: bridge)
      try socket.allowHairpin(index)
    } catch let error as SystemError {
      throw RuntimeError(.network, "connecting the pod to the network: \(error)").caused(by: error)
    }
  }

  func detach(_ id: SandboxID) {
    guard var socket = try? RouteSocket() else { return }
    try? socket.delete(Self.linkName(id))
  }

  /// Removes the bridge if no pod uses it.
  func removeBridgeIfUnused() {
    state.withLock { state in
      guard state.taken.isEmpty, var socket = try? RouteSocket() else { return }
      try? socket.delete(settings.bridge)
      state.isPrepared = false
    }
  }

  /// Makes the bridge and what belongs to it, before any pod needs it.
  public func prepare() throws {
    do throws(SystemError) {
      try state.withLock { state throws(SystemError) in
        try prepareBridge()
        state.isPrepared = true
      }
    } catch {
      throw RuntimeError(.network, "preparing the pods' network: \(error)").caused(by: error)
    }
  }

  /// Removes a route to another node's pods; one to the bridge stays.
  public func deleteRoute(to block: CIDR) {
    guard var socket = try? RouteSocket() else { return }
    try? socket.deleteRoute(to: block)
  }

  private func prepareBridge() throws(SystemError) {
    // The node is its pods' router, also between two of them.
    for block in settings.blocks { try Forwarding.enable(isV6: block.isV6) }
    var socket = try RouteSocket()
    // One of an earlier block: what is sent to that, which may be another node's by now, would go on ending there.
    let addresses = Machine.addresses(of: settings.bridge)
    if !addresses.isEmpty, !addresses.contains(gateway),
      Disk.names(in: "/sys/class/net/\(settings.bridge)/brif").isEmpty
    {
      try socket.delete(settings.bridge)
    }
    if RouteSocket.index(of: settings.bridge) == nil {
      do throws(SystemError) {
        try socket.createBridge(settings.bridge)
        // Only now: to pods that know another one it would be gone for a while.
        if let index = RouteSocket.index(of: settings.bridge) {
          try socket.setHardwareAddress(of: index, from: gateway)
        }
      } catch {
        if error.number != EEXIST { throw error }
      }
    }
    guard let index = RouteSocket.index(of: settings.bridge) else {
      throw SystemError("find link", settings.bridge, number: ENODEV)
    }
    // No pod is the node's router, and none has the bridge's address.
    for name in ["accept_ra", "accept_dad"] + (settings.blocks.contains(where: \.isV6) ? ["disable_ipv6"] : []) {
      try Forwarding.setIfPresent("ipv6/conf/\(settings.bridge)/\(name)", to: 0)
    }
    try socket.setUp(index)
    for block in settings.blocks { try socket.addAddress(block[1], prefixLength: block.prefixLength, to: index) }
    // A redirect would teach a pod to reach its neighbour directly, past the network policies. The kernel sends one
    // where either setting says so: other interfaces keep theirs.
    for interface in ["all", settings.bridge] {
      try Descriptor(opening: "/proc/sys/net/ipv4/conf/\(interface)/send_redirects", O_WRONLY)
        .writeAll(Array("0".utf8))
    }
    for services in settings.services where settings.blocks.contains(where: { $0.isV6 == services.isV6 }) {
      try socket.addRoute(to: services, out: index)
    }
  }
}
