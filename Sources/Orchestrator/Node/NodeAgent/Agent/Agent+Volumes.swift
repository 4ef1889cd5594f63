import Devices
import Linux
import Logging
import PluginRPC
import VolumeMounts

/// The node's part in `csi` and `nfs` volumes.
extension Agent {
  /// Recovers the mounts. Call it before any pod has a worker.
  ///
  /// - Throws: if the records can't be listed. Without them, mounted volumes would be reported as unused.
  package func recoverVolumes() async throws {
    // Recreate each pod's directory. If the API no longer has the pod, `removeStrangers` then finds it and starts a
    // worker that unmounts its volumes.
    for uid in try await volumeManager.recover() {
      try? Disk.makeDirectories(environment.paths.pod(uid), mode: 0o750)
    }
    do {
      for name in KubeletDirectory.folders {
        try Disk.makeDirectories("\(settings.kubeletDirectory)/\(name)", mode: 0o750)
      }
      settings.rootDirectory.removePodFolders(except: Set(try Disk.list(environment.paths.pods)))
      // A kubelet directory inside the data directory becomes a shared mount only when a pod needs that.
      if !settings.rootDirectory.isSubstitute { try await volumeManager.shareRoot() }
    } catch {
      logger.error("cannot prepare the directory of plug-ins: {error}", metadata: ["error": "\(error)"])
    }
  }

  func followPlugins() async {
    let handlers: [String: any PluginHandler] = [
      "CSIPlugin": volumeManager, "DevicePlugin": devices, "DRAPlugin": claims,
    ]
    let directory = settings.kubeletDirectory + "/plugins_registry"
    await PluginRegistry(directory: directory, handlers: handlers, logger: logger).run()
  }
}
