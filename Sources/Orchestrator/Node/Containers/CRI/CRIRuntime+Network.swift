import CRIProto
import Glibc
import KubeAPI
import Linux
import PluginRPC
import Primitives
import SwiftProtobuf
import Synchronization

extension CRIRuntime {
  /// Puts ``BridgePlugin`` where the daemon looks for it, or removes it if pods are to get another network. Blocks.
  ///
  /// - Returns: why pods can't get Martlet's network.
  func installNetwork(for daemon: CRIDaemon) throws -> String? {
    let files = network == nil ? [] : BridgePlugin.files(for: daemon, shimCommand: settings.shimCommand)
    try keepNetworkFiles(files.map(\.path))
    guard network != nil else { return nil }
    for (path, content, mode) in files where (try? Disk.read(path)) != content {
      try Disk.makeDirectories(String(path[..<(path.lastIndex(of: "/") ?? path.endIndex)]))
      try Disk.write(content, to: path, mode: mode)
    }
    if daemon.needsLoopbackPlugin, !daemon.pluginDirectories.contains(where: { Disk.exists($0 + "/loopback") }) {
      return "containerd needs the CNI plug-in 'loopback' in \(daemon.pluginDirectories[0]): "
        + "install containernetworking-plugins, or correct bin_dir in containerd's configuration"
    }
    if let name = daemon.networkName, name != BridgePlugin.name {
      return "the network \"\(name)\" comes first in \(daemon.networkDirectory): remove it, or use --pod-network cni"
    }
    return daemon.problem("NetworkReady")
  }

  /// Removes the network files that an agent has written, except for `paths`, and saves the registration.
  func keepNetworkFiles(_ paths: [String]) throws {
    for path in state.withLock({ $0.registration.networkFiles }) where !paths.contains(path) { unlink(path) }
    state.withLock { $0.registration.networkFiles = paths }
    try state.withLock { $0.registration }.write(in: settings.root)
  }

  public func networkProblem(podCIDRs: [CIDR]) async -> String? {
    guard network == nil else { return nil }
    let text = podCIDRs.map(\.description).joined(separator: ",")
    if !text.isEmpty, state.withLock({ $0.podCIDRs }) != text {
      let request = CRIUpdateConfig.with { $0.podCidr.text.value = text }
      if (try? await query("UpdateRuntimeConfig", request) as CRIEmpty) != nil { state.withLock { $0.podCIDRs = text } }
    }
    guard let daemon = state.withLock({ $0.daemon }) else { return "the container runtime has not answered yet" }
    return daemon.networkName == BridgePlugin.name
      ? "no network configuration in \(daemon.networkDirectory)" : daemon.problem("NetworkReady")
  }

  public func missingPlugins() -> String? {
    guard let daemon = state.withLock({ $0.daemon }), daemon.networkName != nil else { return nil }
    return try? CNIConfiguration.load(from: daemon.networkDirectory)
      .missingPlugins(in: daemon.pluginDirectories, also: daemon.needsLoopbackPlugin ? ["loopback"] : [])
  }

  /// The running sandboxes on Martlet's bridge, with the paths of their network namespaces.
  private var connected: [(record: SandboxRecord, namespace: String)] {
    sandboxes.compactMap { sandbox in
      guard sandbox.isReady, !sandbox.isLost, sandbox.isOnBridge else { return nil }
      return process(in: sandbox.record.id).map { (sandbox.record, "/proc/\($0)/ns/net") }
    }
  }

  public func reconnectPods() async {
    guard let network else { return }
    for (record, namespace) in connected {
      do {
        try await Disk.onThread { [bridge = settings.bridge] in
          let name = PodNetwork.linkName(record.id)
          if RouteSocket.index(of: name) != nil { return try BridgePlugin.attach(name, to: bridge) }
          let link = try Value(json: Array(BridgePlugin.link(record.addresses, on: network).utf8))
          _ = try BridgePlugin.connect(record.id, namespace, link)
        }
      } catch {
        warn("cannot restore the pod's veth pair", record, error)
        state.withLock { $0.sandboxes[record.id]?.isLost = true }
      }
    }
  }

  public func setPodMTU(_ mtu: UInt32) async {
    network?.mtu = mtu
    for (record, namespace) in connected {
      let link = PodNetwork.linkName(record.id)
      guard let current = Machine.mtu(of: link), current != mtu else { continue }
      do {
        try await Disk.onThread { try PodNetwork.setMTU(mtu, of: link, namespace: namespace) }
      } catch {
        warn("cannot change the pod's MTU", record, error)
      }
    }
  }

  /// Only the embedded runtime of earlier releases opened ports that a pod hadn't asked for.
  public func closeHostPorts(ofPod uid: String, except wanted: [HostPort]) {}
}

extension CRIRuntime.Sandbox {
  var isOnBridge: Bool { request?.config.annotations[BridgePlugin.annotation] != nil }
}
