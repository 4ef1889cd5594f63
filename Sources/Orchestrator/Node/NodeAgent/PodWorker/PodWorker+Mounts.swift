import Containers
import KubeAPI
import VolumeMounts

/// The pod's `csi` and `nfs` volumes. The worker never waits for them, so a driver can't hold up probes or a stop.
extension PodWorker {
  var mountsChanged: @Sendable () -> Void { { [weak self] in Task { await self?.noteMountNews() } } }

  private func noteMountNews() async {
    if await environment.mounts?.exceedsAttachmentLimit(pod: pod.uid) == true, !isLeaving {
      let reason: String = "VolumeAttachmentLimitExceeded"
      let message: String = "Node has reached its volume attachment limit"
      announce(reason, message, isWarning: true)
      lifecycle.evicted("Pod was rejected: \(message)", reason: reason, isDisruption: false)
    }
    hasMountNews = true
    poke()
  }

  /// Starts unmounting the pod's volumes. Returns whether all of them are unmounted.
  func releaseMounts() async -> Bool {
    await environment.mounts?.tearDown(pod: pod.object, changed: mountsChanged) ?? true
  }

  /// Releases the volumes of a pod that has ended, or whose node shuts down. Such a pod stays in the API, but its
  /// volumes may be needed elsewhere.
  func releaseMountsIfEnded() async {
    if PodView(pod.object).isFinished, !environment.runtime.pods(uid: pod.uid).contains(where: \.hasRunningContainers) {
      try? volumes.releaseReservations(of: pod)
    }
    guard hasShutDown || PodView(pod.object).isFinished, await environment.mounts?.pods.contains(pod.uid) == true
    else { return }
    let runtime = environment.runtime
    // A sandbox holds the mounts of subPaths.
    for sandbox in runtime.pods(uid: pod.uid) where sandbox.isReady && hasShutDown {
      try? await runtime.stopPodSandbox(sandbox.id)
    }
    guard !runtime.pods(uid: pod.uid).contains(where: { $0.isReady || $0.hasRunningContainers }) else { return }
    _ = await releaseMounts()
  }

  /// Returns false, and has the volumes prepared again, if any of the pod's volumes is no longer mounted.
  func checkMounts() async -> Bool {
    guard await environment.mounts?.isIntact(pod: pod.uid) == false else { return true }
    lifecycle.hasVolumes = false
    return false
  }

  /// - Parameter mounting: the UIDs of the pods that have `csi` or `nfs` volumes.
  func shutdownStage(mounting: Set<String>) -> ShutdownStage {
    let needsDriver: Bool = mounting.contains(pod.uid)
    let mayBeDriver: Bool = mayServeVolumes && !mounting.isEmpty && !needsDriver
    return ShutdownStage(isCritical: isCritical || mayBeDriver, usesHostNetwork: pod.usesHostNetwork && !needsDriver)
  }

  /// Whether other pods' volumes may depend on this pod, as they do on a CSI driver or a storage engine.
  var mayServeVolumes: Bool {
    pod.object["spec"]["containers"].elements.contains { $0["securityContext"]["privileged"] == true }
  }
}
