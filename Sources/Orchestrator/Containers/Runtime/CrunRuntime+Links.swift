import Linux
import Logging
import Synchronization

extension CrunRuntime {
  /// Connects pods again whose bridge or link went while no agent ran, for instance with the node's network namespace.
  /// One that can't be connected is given up, and made anew. Call once, when the bridge is there.
  public func reconnectPods() async {
    guard let network, let bridge = RouteSocket.index(of: settings.bridge) else { return }
    for sandbox in state.withLock({ Array($0.sandboxes.values) }) {
      let record = sandbox.record
      guard let address = record.address, let shim = sandbox.shim, let client = sandbox.client else { continue }
      do {
        if let link = RouteSocket.index(of: PodNetwork.linkName(record.id)) {
          // Changes nothing where all is well.
          var socket = try RouteSocket()
          try? socket.setUp(link, master: bridge)
          try? socket.allowHairpin(link)
          continue
        }
        try await blocking { try network.attach(record.id, pid: shim.pid, address: address) }
        try await client.perform(
          .network(address: address, prefixLength: record.prefixLength, gateway: network.gateway))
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
