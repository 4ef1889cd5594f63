import Containers
import HostEnvironment
import KubeAPI
import KubeClient
import Logging

/// Other resources for containers that run.
extension PodWorker {
  /// Has the node say whether the containers may have what the pod newly asks for.
  ///
  /// - Returns: when to ask again; nil where that isn't necessary.
  func settleResize() async -> Timestamp? {
    guard !isGone, !pod.isDeleted, !["Succeeded", "Failed"].contains(pod.recordedPhase),
      lifecycle.wantsResize(pod, environment.runtime.pods(uid: pod.uid))
    else { return nil }
    // A slow answer wakes the loop, which must not repeat the request at once.
    if let last = lastResizeRequest, last.asked == PodAllocation(askedBy: pod.object), .now < last.end + Limits.retry {
      return Timestamp.wallClock().adding(Limits.retry)
    }
    await runInBackground(.resize) { await $0.askForResize() }
    return Timestamp.wallClock().adding(lifecycle.pendingResize == nil ? Limits.retry : Limits.resizeInterval)
  }

  private func askForResize() async {
    // A newer object may come meanwhile; it is asked for next.
    let asking = pod
    defer { lastResizeRequest = (PodAllocation(askedBy: asking.object), .now) }
    do {
      let verdict = try await environment.admission?.resize(of: asking) ?? .granted
      if let announcement = lifecycle.resizeJudged(verdict, of: asking) { announce(announcement) }
      if verdict == .granted { hasStaleVolumes = true }
    } catch {
      environment.logger.debug(
        "pod {namespace}/{pod}: not resized yet: {error}",
        metadata: ["namespace": "\(pod.namespace)", "pod": "\(pod.name)", "error": "\(error)"])
    }
  }

  /// Gives a running container what it was promised.
  func resize(_ id: ContainerID, _ name: String) async {
    let allocated = lifecycle.allocated(pod)
    let resources = ContainerPreparation.resources(allocated, allocated.specification(of: name))
    do {
      try await environment.runtime.updateContainer(id, resources)
    } catch {
      let announcement = lifecycle.resizeFailed("\(error)", allocated, now: .wallClock())
      if let announcement { announce(announcement) }
    }
  }
}
