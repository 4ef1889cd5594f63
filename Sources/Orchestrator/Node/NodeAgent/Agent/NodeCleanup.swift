import ClusterDNS
import Containers
import Glibc
import Linux
import Logging
import Netfilter
import NodeNetwork
import Primitives
import VolumeMounts

/// Ends the pods of a data directory and removes what their node has put on the machine, without an API server.
///
/// Records, logs and volumes stay, so the next agent reports how the containers ended and restarts them according to
/// their restart policy.
public enum NodeCleanup {
  /// Does nothing where there is nothing to remove, and never makes the directory.
  ///
  /// - Parameters:
  ///   - directory: the agent's data directory.
  ///   - settings: as the agent had them; the pod CIDR isn't needed.
  ///   - grace: the longest that containers get to stop.
  /// - Throws: ``RuntimeError`` if an agent still uses the directory, or something could not be removed.
  public static func run(
    directory: String, _ settings: CrunRuntime.Settings, grace: Duration, logger: Logger
  ) async throws {
    // The caller isn't root and the runtime's directory doesn't exist, so no agent has ever run here.
    if geteuid() != 0, access(settings.root, F_OK) != 0, errno == ENOENT { return }
    var lock: AgentLock?
    var sandboxes: [SandboxID] = []
    if geteuid() != 0 || Disk.mayExist(settings.root) {
      let runtime = try RuntimeChoice.recorded(settings, logger: logger)
      do {
        lock = try await AgentLock(directory: directory)
        try await runtime.recover()
      } catch {
        await runtime.shutDown()
        throw error
      }
      await stopVolumeUsers(runtime, records: PodPaths(root: directory).mountRecords, grace: grace)
      await runtime.stopAllPods(grace: grace)
      sandboxes = runtime.pods().map(\.id)
      await runtime.shutDown()
    }
    defer { withExtendedLifetime(lock) {} }
    try await removeSharedParts(directory: directory, settings, sandboxes: sandboxes)
  }

  /// Stops the pods that use `csi` and `nfs` volumes first. Other pods may serve these volumes, and must keep running
  /// until the last writes are flushed.
  private static func stopVolumeUsers(_ runtime: any NodeRuntime, records: String, grace: Duration) async {
    let uids = VolumeManager.pods(records: records)
    let users = runtime.pods().filter { uids.contains($0.podUID) && $0.isReady }
    guard !users.isEmpty else { return }
    await runtime.beginShutdown()
    await runtime.stopEarly(users, grace: grace, timeout: grace)
    await VolumeManager.detachAll(records: records)
  }

  /// Removes mounts, routes, the bridge, the host ports and the common cgroup, after the pods have ended. Keeps
  /// anything that the pods of another data directory still use.
  static func removeSharedParts(
    directory: String, _ settings: CrunRuntime.Settings, sandboxes: [SandboxID]
  ) async throws {
    let paths: PodPaths = PodPaths(root: directory)
    KubeletLogs(paths: paths).unmount()
    await VolumeManager.detachAll(records: paths.mountRecords)
    for uid in Disk.names(in: paths.pods) { try? paths.removeKubeletFolder(uid) }
    KubeletDirectory.release(by: directory)
    MountTable.unmountAll(below: directory, except: isOperatorsDisk)
    Cgroups.detect().removeRootIfEmpty(settings.cgroupParent)
    try removeLinks(bridge: settings.bridge, sandboxes: sandboxes)
    if Disk.exists(settings.root) { try NameServerLink.remove() }
    try await PathMonitor.remove(directory: directory, bridge: settings.bridge)
    if RouteSocket.index(of: settings.bridge) == nil { await SourceGuard.removeTables(bridge: settings.bridge) }
    guard !hasPodLinks, NftCommand.path != nil else { return }
    do {
      try await HostPortTable.removeTables()
      try await NftCommand.run(NftCommand.removal(of: PortRedirect.table))
    } catch {
      throw RuntimeError(.network, "removing the host ports: \(error)").caused(by: error)
    }
  }

  /// Whether a mount is the operator's instead of a pod's, such as a file system at `images`, `volumes` or
  /// `volumes/NAME`. If it were unmounted, the next agent would find an empty directory instead of the data.
  ///
  /// - Parameter path: relative to the data directory.
  static func isOperatorsDisk(_ path: Substring) -> Bool {
    let names = path.split(separator: "/")
    return names.count == 1 && path != "kubelet" || names.count == 2 && names[0] == "volumes"
  }

  private static func removeLinks(bridge: String, sandboxes: [SandboxID]) throws {
    var socket = try RouteSocket()
    // The kernel removes the pods' links along with their network namespaces, but only after a delay.
    for id in sandboxes { try? socket.delete(PodNetwork.linkName(id)) }
    let ports = "/sys/class/net/\(bridge)/brif"
    if !hasPodLinks || Disk.exists(ports) && Disk.names(in: ports).isEmpty { try socket.delete(bridge) }
  }

  /// Whether any pod has a link in this network namespace. `/sys` may show another namespace.
  private static var hasPodLinks: Bool { NetworkUsage.interfaces(ofProcess: "self").contains(where: \.isPodLink) }
}
