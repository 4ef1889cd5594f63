import CLinux
import Glibc
import Linux
import Logging
import Primitives
import Synchronization

extension CrunRuntime {
  /// Gives a sandbox its veth pair, addresses and routes.
  func plug(_ record: SandboxRecord, into network: PodNetwork, shim: ProcessIdentity, _ client: ShimClient) async throws
  {
    // The MAC address comes from the IPv4 address, where there is one: network policies rely on that.
    guard let lowest = record.addresses.min() else { return }
    try await blocking { try network.attach(record.id, pid: shim.pid, address: lowest) }
    for (address, block) in zip(record.addresses, network.settings.blocks) {
      try await client.perform(.network(address: address, prefixLength: block.prefixLength, gateway: block[1]))
    }
  }

  /// Sets the MTU of new pods, and of running ones. Their connections go on.
  public func setPodMTU(_ mtu: UInt32) async {
    guard let network else { return }
    network.mtu = mtu
    for sandbox in state.withLock({ Array($0.sandboxes.values) }) where sandbox.isReady && sandbox.record.address != nil
    {
      let link = PodNetwork.linkName(sandbox.record.id)
      guard let shim = sandbox.shim, let current = Machine.mtu(of: link), current != mtu, shim.isAlive else { continue }
      do {
        try await blocking { try PodNetwork.setMTU(mtu, of: link, namespace: "/proc/\(shim.pid)/ns/net") }
      } catch {
        logger.warning(
          "cannot change the MTU of pod {namespace}/{pod}: {error}",
          metadata: ["namespace": "\(sandbox.record.namespace)", "pod": "\(sandbox.record.name)", "error": "\(error)"])
      }
    }
  }

  /// A function of its own: Swift 6.3 can loop for ever on a noncopyable variable in an async function's loop.
  private static func attach(_ link: UInt32, to bridge: UInt32) throws {
    var socket = try RouteSocket()
    try? socket.setUp(link, master: bridge)
    try? socket.allowHairpin(link)
  }

  /// Reconnects pods whose bridge or veth pair disappeared while no agent was running, for instance together with the
  /// node's network namespace. A sandbox that can't be reconnected is abandoned and recreated. Call once, after the
  /// bridge exists.
  public func reconnectPods() async {
    guard let network, let bridge = RouteSocket.index(of: settings.bridge) else { return }
    for sandbox in state.withLock({ Array($0.sandboxes.values) }) {
      let record = sandbox.record
      guard record.address != nil, let shim = sandbox.shim, let client = sandbox.client else { continue }
      do {
        if let link = RouteSocket.index(of: PodNetwork.linkName(record.id)) {
          // Changes nothing where all is well.
          try Self.attach(link, to: bridge)
          continue
        }
        try await plug(record, into: network, shim: shim, client)
        logger.warning(
          "recreated the missing veth pair of pod {namespace}/{pod}",
          metadata: ["namespace": "\(record.namespace)", "pod": "\(record.name)"])
      } catch {
        logger.warning(
          "pod {namespace}/{pod} has lost its veth pair: {error}",
          metadata: ["namespace": "\(record.namespace)", "pod": "\(record.name)", "error": "\(error)"])
        try? await stopPodSandbox(record.id)
      }
    }
  }
}
