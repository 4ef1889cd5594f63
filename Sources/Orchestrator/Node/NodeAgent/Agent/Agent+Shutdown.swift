import Containers
import HostEnvironment
import KubeAPI
import Logging
import Synchronization
import VolumeMounts

/// Graceful shutdown of all pods, while the agent still serves DNS for them and runs their hooks.
/// Source: Kubernetes, "Node Shutdowns".
extension Agent {
  /// How long drivers get to unmount the volumes of the pods that have stopped.
  private static let unmountTimeout: Duration = .seconds(15)
  /// How long CNI plug-ins get to release their addresses.
  private static let detachTimeout: Duration = .seconds(10)

  /// The time that containers have left to stop; nil until the node shuts down.
  var shutdownTimeLeft: Duration? {
    shutdownDeadline.withLock { $0 }.map { max($0 - .now, .seconds(PodLifecycle.Limits.leastGraceSeconds)) }
  }

  /// Stops the pods as a deletion would, with preStop hooks, stop signals and sidecars last, but keeps their API
  /// objects. Call this while ``run()`` is running, and cancel ``run()`` afterwards, which stops the sandboxes and any
  /// pods that have no worker.
  ///
  /// The later ``ShutdownStage``s share the last third of `grace`. Privileged pods count as critical while CSI or NFS
  /// volumes are mounted: they may be needed to unmount these.
  public func shutDownPods(grace: Duration) async {
    let deadline = MonotonicTime.now + grace
    shutdownDeadline.withLock { $0 = deadline }
    await runtime.beginShutdown()
    var stages: [ShutdownStage: [PodWorker]] = [:]
    var stageOfPod: [String: ShutdownStage] = [:]
    let mounting = await volumeManager.pods
    for worker in podWorkers {
      let pod = await worker.pod
      let stage: ShutdownStage = await worker.shutdownStage(mounting: mounting)
      stages[stage, default: []].append(worker)
      stageOfPod[pod.uid] = stage
    }
    logger.info(
      "the node is shutting down: stopping {count} pods within {grace}",
      metadata: ["count": "\(stageOfPod.count)", "grace": "\(grace)"])
    for stage in ShutdownStage.allCases {
      let isLast = !stages.keys.contains { $0 > stage }
      let end = isLast ? deadline : deadline - grace / (stage == .ordinary ? 3 : 6)
      await shutDown(stages[stage] ?? [], by: end)
      guard settings.usesCNI, !isLast else { continue }
      let connected = runtime.pods().filter { $0.address != nil && stageOfPod[$0.podUID, default: .ordinary] == stage }
      await runtime.stopEarly(connected, grace: max(.zero, end - .now), timeout: Self.detachTimeout)
    }
  }

  private func shutDown(_ group: [PodWorker], by deadline: MonotonicTime) async {
    let seconds = max(0, (deadline - .now + .milliseconds(500)).components.seconds)
    for worker in group { await worker.shutDown(graceSeconds: seconds) }
    // Allow for the minimum grace period that a container gets after its hook used up the time, and for publishing the
    // container's final status.
    let end = deadline + .seconds(PodLifecycle.Limits.leastGraceSeconds) + PodWorker.Limits.shutdownPublication
    for worker in group {
      while await !worker.hasShutDown, podWorkers.contains(where: { $0 === worker }), MonotonicTime.now < end {
        guard (try? await Task.pause(for: .milliseconds(20))) != nil else { return }
      }
    }
    let limit = min(end, .now + Self.unmountTimeout)
    for worker in group {
      while await volumeManager.pods.contains(worker.pod.uid), MonotonicTime.now < limit {
        guard (try? await Task.pause(for: .milliseconds(20))) != nil else { return }
      }
    }
  }
}
