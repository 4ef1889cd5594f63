import Netfilter
import NodeAgent

/// The network of the nodes: a namespace each, and a bridge between them and this machine.
extension LocalCluster {
  /// Makes the bridge, and a network namespace for each node.
  func makeNetwork() async throws {
    guard let block = ClusterBridge.freeBlock() else {
      throw StartFailure("no network 172.30.N.0/24 is free for the nodes of this cluster")
    }
    let bridge = ClusterBridge(name: shape.bridgeName, block: block)
    do { try bridge.create() } catch {
      throw StartFailure("the nodes' network can't be made: \(error)")
    }
    self.bridge = bridge
    for (index, node) in shape.nodes.enumerated() {
      let space = ManagedProcess(
        name: "network-\(node.name)",
        arguments: [
          "node-space", "--address", "\(bridge.address(ofNode: index))/\(block.prefixLength)",
          "--gateway", "\(bridge.address)",
        ], logPath: shape.logPath("network-\(node.name)"))
      space.hasOwnNetwork = true
      try space.start()
      processes.append(space)
      spaces.append(space)
      try plug(index)
      try await wait("network of \(node.name)", "\(bridge.address(ofNode: index))") {
        NodeSpace.isConfigured(pid: space.pid)
      }
      if let pods = IPv4Block(node.podCIDR), !bridge.route(pods, toNode: index) {
        say("\(node.podCIDR) is routed elsewhere: pods of \(node.name) can't be reached from here")
      }
    }
    if let services = IPv4Block(ClusterShape.serviceRange), !bridge.route(services, toNode: 0) {
      say("\(ClusterShape.serviceRange) is routed elsewhere: services can't be reached from here")
    }
    do {
      // Nodes reach what this machine reaches, by its address.
      try await NftCommand.run(Self.outboundRules(bridge))
    } catch {
      say("pods can't reach other networks: \(error)")
    }
  }

  func plug(_ index: Int) throws {
    do { try bridge?.plug(index, pid: spaces[index].pid) } catch {
      throw StartFailure("\(shape.nodes[index].name) can't be connected: \(error)")
    }
  }

  private static func outboundRules(_ bridge: ClusterBridge) -> String {
    """
    add table ip \(bridge.name)
    delete table ip \(bridge.name)
    add table ip \(bridge.name)
    add chain ip \(bridge.name) out { type nat hook postrouting priority 100 ; }
    add rule ip \(bridge.name) out ip saddr \(bridge.block) oifname != "\(bridge.name)" masquerade

    """
  }

  func removeNetwork() async {
    guard let bridge else { return }
    bridge.remove()
    try? await NftCommand.run("add table ip \(bridge.name)\ndelete table ip \(bridge.name)\n")
  }
}
