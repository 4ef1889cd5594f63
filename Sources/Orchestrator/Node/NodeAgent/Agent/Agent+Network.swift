import Containers
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging
import NodeNetwork
import Primitives
import Synchronization

/// Whether the CNI plug-ins of a node can connect pods.
final class PluginNetworkState: Sendable {
  /// The reason why the plug-ins can't connect pods; nil if they can.
  let problem: Mutex<String?> = Mutex(nil)
  /// The Node's pod CIDRs, as last read.
  let podCIDRs: Mutex<[CIDR]> = Mutex([])
}

extension Agent.Settings {
  var usesCNI: Bool { pathOptions.mode == .cni }

  /// The address of the agent's own name server in CNI mode, which has no bridge to listen on; otherwise nil.
  func linkAddress(_ runtime: any NodeRuntime) -> IPAddress? {
    usesCNI ? runtime.settings.serviceBlocks.first?.first : nil
  }
}

/// The node's side of the pod network, and the readiness that follows from network and runtime.
extension Agent {
  /// Sets up either the built-in bridge or the prerequisites of CNI plug-ins, and removes the other mode's leftovers.
  func prepareNetwork() async throws {
    guard settings.usesCNI else {
      try NameServerLink.remove()
      try runtime.network?.prepare()
      return await runtime.reconnectPods()
    }
    if try removeBridge() {
      try await PathMonitor.remove(directory: settings.directory, bridge: runtime.settings.bridge)
      try await HostPortTable.removeTables()
      await SourceGuard.removeTables(bridge: runtime.settings.bridge)
    }
    try await Disk.onThread { [services = runtime.settings.serviceBlocks] in
      try NameServerLink.create(services: services)
      // On a plug-in's bridge, packets between neighbours would bypass the rules of Services and policies.
      if !Disk.exists("/proc/sys/net/bridge") { try? SystemProgram("modprobe").run(["br_netfilter"]) }
      for range in services {
        try Forwarding.enable(isV6: range.isV6)
        try Forwarding.setIfPresent("bridge/bridge-nf-call-\(range.isV6 ? "ip6" : "ip")tables", to: 1)
      }
    }
    await checkPlugins()
  }

  private func removeBridge() throws -> Bool {
    guard RouteSocket.index(of: runtime.settings.bridge) != nil else { return false }
    var socket = try RouteSocket()
    try socket.delete(runtime.settings.bridge)
    return true
  }

  /// The message of the condition `Ready` while that is false.
  var notReadyMessage: String? { runtime.outage ?? environment.pluginNetwork?.problem.withLock { $0 } }

  /// Triggers an update of the Node's status as soon as its readiness changes. Runs until the task is cancelled.
  func watchReadiness() async {
    var known = notReadyMessage
    while (try? await Task.pause(for: Limits.retry)) != nil {
      await checkPlugins()
      guard case let message = notReadyMessage, message != known else { continue }
      known = message
      pressure.wake()
    }
  }

  /// Passes the Node's pod CIDRs to the plug-ins, and publishes the cluster DNS address for controllers and the proxy.
  func syncNetwork(with node: Value) async throws {
    environment.pluginNetwork?.podCIDRs.withLock { $0 = CIDR.allAssigned(to: node) }
    await checkPlugins()
    guard case let address = settings.linkAddress(runtime), address != NameServerLink.address(of: node) else { return }
    try await client.patch(.nodes, name: settings.nodeName, .merge, NameServerLink.patch(announcing: address))
  }

  private func checkPlugins() async {
    guard let state = environment.pluginNetwork else { return }
    let cause = await runtime.networkProblem(podCIDRs: state.podCIDRs.withLock { $0 })
    // In kubelet's words, which runbooks and alerts search for.
    let problem = cause.map {
      "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady message:\($0)"
    }
    guard state.problem.withLock({ exchange(&$0, with: problem) }) != problem else { return }
    if let cause { return logger.warning("the pod network is not ready: {error}", metadata: ["error": "\(cause)"]) }
    logger.info("the pod network is ready")
    for worker in podWorkers { await worker.retrySandbox() }
  }
}
