import Containers
import Devices
import KubeAPI
import KubeClient
import Linux
import Logging
import Synchronization

/// The node's part in dynamic resource allocation.
extension Agent {
  /// Recovers the prepared claims. Call it before any pod has a worker.
  package func recoverClaims() async {
    do {
      // Recreate each pod's directory. If the API no longer has the pod, `removeStrangers` then finds it and starts a
      // worker that unprepares its claims.
      for uid in try await claims.recover() {
        try? Disk.makeDirectories(environment.paths.pod(uid), mode: 0o750)
      }
    } catch {
      logger.error("{error}", metadata: ["msg": "the record of prepared claims is lost", "error": "\(error)"])
      warnOfDevices(reason: "DeviceCheckpointLost", message: "\(error)")
    }
  }

  func followDRADrivers() async {
    await claims.run { uid in self.workers.withLock { $0[uid]?.worker }?.poke() }
  }
}

extension Agent: DeviceHost {
  public func activePods() async -> [Value] {
    var active: [Value] = []
    for worker in podWorkers {
      let object = await worker.pod.object
      if !PodView(object).isFinished { active.append(object) }
    }
    return active
  }

  public func hold(ofPod uid: String) async -> DeviceHold {
    let isSynced = pods.isSynced
    let onceStopped: DeviceHold = runtime.pods(uid: uid).contains(where: \.hasRunningContainers) ? .ending : .ended
    // Prefer the informer to the worker: the informer has seen every change that the scheduler had seen when it bound
    // the next pod.
    if let pod = pods.unordered(index: Self.byUID, uid).first.map({ PodView($0) }) {
      return pod.isFinished ? onceStopped : pod.isBeingDeleted ? .ending : .lasting
    }
    // A static pod, or one that was deleted by force.
    guard let worker = workers.withLock({ $0[uid]?.worker }) else { return isSynced ? onceStopped : .ending }
    return await PodView(worker.pod.object).isFinished ? onceStopped : .ending
  }

  public func devicesChanged() {
    pressure.wake()
    for worker in podWorkers { worker.poke() }
  }

  public func warnOfDevices(reason: String, message: String) {
    events.record(nodeReference.withLock { $0 }, .warning, reason: reason, message: message)
  }
}
