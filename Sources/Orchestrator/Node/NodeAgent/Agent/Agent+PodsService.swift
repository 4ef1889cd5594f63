import KubeAPI
import KubeClient
import Linux
import Logging
import PluginRPC
import Synchronization

extension Agent {
  /// Serves ``PodsService`` from the moment that the cluster's version has it.
  func servePods() async {
    guard await versions.stream.first(where: { $0.has(.podsAPI) }) != nil, let service = environment.podsService
    else { return }
    let directory: String = settings.kubeletDirectory + "/pods-api"
    let source: PodsService.Source = PodsService.Source(
      uids: {
        guard self.pods.isSynced else { return nil }
        // The pods of the first list are getting their workers.
        await self.pods.waitUntilSynced()
        return self.workers.withLock { Array($0.keys) }
      },
      pod: { uid in await self.workers.withLock { $0[uid]?.worker }?.localPod })
    do {
      try Disk.makeDirectories(directory, mode: 0o750)
      try await RPCServer.serve(socket: directory + "/pods-api.sock", methods: service.methods(source))
    } catch {
      guard !Task.isCancelled else { return }
      logger.warning(
        "cannot serve the pods API in {path}: {error}", metadata: ["path": "\(directory)", "error": "\(error)"])
    }
  }
}
