import Diagnostics
import Linux
import Logging
import Netfilter
import Primitives

/// The network of nodes that don't use the machine's: a namespace each, and a bridge between them and the machine.
final class NodeNetworks: Part {
  private let shape: ClusterShape
  private let processes: ProcessTable
  /// By the names of the nodes that have one.
  private(set) var namespaces: [String: NetworkNamespace] = [:]
  /// The holders of an earlier start, which keep the namespaces until the new ones are ready.
  private var formerHolders: [RunDirectory.Process] = []

  init(shape: ClusterShape, processes: ProcessTable) { (self.shape, self.processes) = (shape, processes) }

  /// Makes the bridge and the namespaces, or takes over those in which pods still run.
  func start() async throws {
    guard let bridge = shape.bridge else { return }
    do { try bridge.ensure() } catch { throw StartFailure("cannot create the node network", cause: error) }
    let survivors = processes.runDirectory.processes()
    for node in shape.nodes {
      guard let slot = node.slot else { continue }
      let name = PartName.of("network", node: node.name)
      let formers = survivors.filter { $0.name == name }
      let kept = formers.first.flatMap { NetworkNamespace(of: $0.pid) }
      let holder = try processes.launch(
        name,
        [
          "node-space", "--address", "\(node.address)/\(bridge.block.prefixLength)", "--gateway", "\(bridge.address)",
          "--neighbour", "\(shape.address)",
        ], in: kept.map { .joined($0) } ?? .new)
      guard let namespace = kept ?? NetworkNamespace(of: holder.pid) else {
        throw StartFailure("\(name) exited while starting (\(holder.logPath)): \(holder.logTail())")
      }
      // A holder that dies comes back in the namespace of the pods.
      holder.network = .joined(namespace)
      namespaces[node.name] = namespace
      if kept == nil || !bridge.isPlugged(slot) {
        do { try bridge.plug(slot, pid: holder.pid) } catch {
          throw StartFailure("cannot connect \(node.name) to the network", cause: error)
        }
      }
      formerHolders += formers
    }
    guard !namespaces.isEmpty else { return }
    do {
      // Nodes reach what this machine reaches, by its address.
      try await NftCommand.run(Self.outboundRules(bridge))
    } catch {
      say("pods can't reach other networks: {error}", metadata: ["error": "\(error)"])
    }
  }

  func waitUntilReady() async throws {
    for node in shape.nodes {
      guard let holder = processes[PartName.of("network", node: node.name)] else { continue }
      try await processes.wait("network of \(node.name)", "\(node.address)") { NodeSpace.isConfigured(pid: holder.pid) }
    }
    RunDirectory.end(formerHolders, patience: .seconds(1))
  }

  /// The namespaces stay for the pods, until the ``Teardown``.
  func stop() {}

  /// Lets the machine reach pods and services where it has no node in its own network, which would see to that.
  func routeToIsolatedNodes(_ podCIDRs: [String: CIDR]) {
    guard let bridge = shape.bridge, shape.nodes.first?.slot != nil else { return }
    for node in shape.nodes {
      if let pods = podCIDRs[node.name], let slot = node.slot, !bridge.route(pods, toNode: slot) {
        say(
          "{range} has a route already: pods of {node} may not be reachable from here",
          metadata: ["range": "\(pods)", "node": "\(node.name)"])
      }
    }
    if let services = CIDR(v4Network: ClusterShape.serviceRange), !bridge.route(services, toNode: 0) {
      say("{range} has a route already: services may not be reachable from here", metadata: ["range": "\(services)"])
    }
  }

  private static func outboundRules(_ bridge: ClusterBridge) -> String {
    let isOutbound = "ip saddr \(bridge.block) ip daddr != \(ClusterShape.podRange) oifname != \"\(bridge.name)\""
    return """
      add table ip \(bridge.name)
      delete table ip \(bridge.name)
      add table ip \(bridge.name)
      add chain ip \(bridge.name) out { type nat hook postrouting priority 100 ; }
      add rule ip \(bridge.name) out \(isOutbound) masquerade

      """
  }
}
