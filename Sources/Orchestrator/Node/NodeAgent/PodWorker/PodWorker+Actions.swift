import Containers
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging

/// What a decision's actions do.
extension PodWorker {
  /// Returns false if nothing has changed because the action is still under way.
  @discardableResult
  func perform(_ action: PodLifecycle.Action) async throws -> Bool {
    let runtime = environment.runtime
    switch action {
    // Background work may have ended since the decision, and must not begin again.
    case .prepareVolumes where lifecycle.hasVolumes || lifecycle.volumeFailure?.isWaiting(at: .wallClock()) == true:
      break
    case .runPostStart(let id, _) where lifecycle.postStartResults[id] != nil: break
    case .prepareVolumes: return await runInBackground(.volumes) { await $0.prepareVolumes() }
    case .createSandbox(let attempt): if await prepareClaims() { await createSandbox(attempt) }
    case .startContainer(let container, let attempt, let step):
      return await start(container, attempt: attempt, backOffStep: step)
    case .runPostStart(let id, let name):
      return await runInBackground(.postStart(id)) { await $0.runPostStartHook(id, name) }
    case .prepareStop(let id, let name, let grace): prepareStop(id, name, graceSeconds: grace)
    case .stopContainer(let id, let name, let grace, let message):
      announce("Killing", message, container: name)
      try await AgentMetrics.operation("stop_container") { try await stop(id, name, graceSeconds: grace) }
    case .resizeContainer(let id, let name): await resize(id, name)
    case .removeContainer(let id):
      try await AgentMetrics.operation("remove_container") { try await runtime.removeContainer(id) }
      try await Disk.onThread { [paths = environment.paths] in KubeletLogs(paths: paths).removeDanglingLinks() }
    case .stopSandbox(let id):
      try await endSandbox("stop_podsandbox") { try await runtime.stopPodSandbox(id) }
      await removeSecretsFromDisk()
    case .removeSandbox(let id):
      try await endSandbox("remove_podsandbox") { try await runtime.removePodSandbox(id) }
    case .removeFiles:
      try await Disk.onThread { [paths = environment.paths, uid = pod.uid] in
        try paths.remove(uid: uid)
      }
      lifecycle.filesRemoved()
    case .deleteObject:
      if !isGone { try await environment.api.delete(pod) }
      lifecycle.objectDeleted()
    }
    return true
  }

  /// Removes the Secrets and tokens that an earlier release wrote to the disk, once no sandbox shows them.
  func removeSecretsFromDisk() async {
    guard !environment.runtime.pods(uid: pod.uid).contains(where: \.isReady) else { return }
    do { try await Disk.onThread { [volumes, pod] in try volumes.removeSecretsFromDisk(pod) } } catch {
      if !Task.isCancelled {
        environment.logger.warning(
          "pod {namespace}/{pod}: {error}",
          metadata: [
            "msg": "cannot remove Secrets from the disk", "namespace": "\(pod.namespace)", "pod": "\(pod.name)",
            "error": "\(error)",
          ])
      }
    }
  }

  /// Reports once what the pod asks for and doesn't get.
  private func announceLimits() {
    guard !exchange(&hasAnnouncedLimits, with: true) else { return }
    let missing: [String] =
      Confinement.unsupported(pod, usesCNI: environment.pluginNetwork != nil) + volumes.identity.omissions(pod)
      + HostPort.omissions(pod, podCIDRs: environment.podCIDRs)
    if !missing.isEmpty {
      announce("NotSupported", "this node does not support: " + missing.joined(separator: ", "), isWarning: true)
    }
  }

  func prepareVolumes() async {
    await postponeVolumeRefresh()
    let start = MonotonicTime.now
    var isPending = false
    defer { if !isPending { AgentMetrics.observeVolumes(.now - start, hasFailed: !lifecycle.hasVolumes) } }
    do {
      try await volumes.identity.checkVersion(for: pod)
      announceLimits()
      let changed: @Sendable () -> Void = { [weak self] in Task { await self?.volumesChanged() } }
      environment.api.follow(PodVolumes.references(pod), for: pod, changed: changed)
      volumes.identity.follow(
        pod, api: environment.api, read: { volumes.shownText(at: $1, inSecretVolume: $0, of: pod) }, changed: changed)
      let used = pod.usedVolumes
      try await volumes.prepare(lifecycle.allocated(pod), mounted: mountsChanged)
      guard pod.usedVolumes == used else { throw PodVolumes.MountPending() }
      lifecycle.volumesPrepared()
      // What changed in between, and tokens' ends, are seen at the first look.
      hasStaleVolumes = true
    } catch {
      isPending = error is PodVolumes.MountPending || Task.isCancelled
      if !isPending { announce("FailedMount", "\(error)", isWarning: true) }
      lifecycle.volumesFailed("\(error)", now: .wallClock())
    }
  }
}
