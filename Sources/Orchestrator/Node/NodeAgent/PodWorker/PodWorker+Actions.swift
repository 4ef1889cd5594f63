import Containers
import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging

/// What a decision's actions do: stops, hooks, volumes.
extension PodWorker {
  func perform(_ action: PodLifecycle.Action) async throws {
    let runtime = environment.runtime
    switch action {
    case .prepareVolumes: await prepareVolumes()
    case .createSandbox(let attempt): if await prepareClaims() { await createSandbox(attempt) }
    case .startContainer(let container, let attempt, let step):
      await start(container, attempt: attempt, backOffStep: step)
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
  }

  /// Asks a container to stop, after its preStop hook if it has one. The hook runs beside the worker, so
  /// that other containers are stopped meanwhile, and takes its time from the grace period.
  func stop(_ id: ContainerID, _ name: String, graceSeconds: Int64) async throws {
    let runtime = environment.runtime
    stops.removeValue(forKey: id)?.cancel()
    // Asked again to be quicker: where the hook has ended it isn't run once more.
    let isStopping = runtime.pods(uid: pod.uid).flatMap(\.containers).contains { $0.id == id && $0.isStopping }
    guard graceSeconds > 0, !isStopping, lifecycle.preparations[id] == nil, let hook = pod.container(name)?.preStop
    else {
      lifecycle.stopEnded(id)
      return try await runtime.stopContainer(id, timeout: .seconds(graceSeconds))
    }
    lifecycle.stopBegan(id)
    let deadline = MonotonicTime.after(seconds: graceSeconds)
    stops[id] = Task {
      await runPreStopHook(hook, id, name, until: deadline)
      if Task.isCancelled { return }
      let left = max(
        deadline - MonotonicTime.now, .seconds(PodLifecycle.Limits.leastGraceSeconds))
      try? await runtime.stopContainer(id, timeout: left)
      lifecycle.stopEnded(id)
      stops[id] = nil
      poke()
    }
  }

  /// Runs the preStop hook of a container whose turn to stop comes later.
  private func prepareStop(_ id: ContainerID, _ name: String, graceSeconds: Int64) {
    guard let hook = pod.container(name)?.preStop else { return }
    lifecycle.preparationBegan(id)
    let deadline = MonotonicTime.after(seconds: graceSeconds)
    stops[id] = Task {
      await runPreStopHook(hook, id, name, until: deadline)
      if Task.isCancelled { return }
      lifecycle.preparationEnded(id)
      stops[id] = nil
      poke()
    }
  }

  /// Returns when the hook has ended or its time is over.
  private func runPreStopHook(
    _ hook: ContainerHandler, _ id: ContainerID, _ name: String, until deadline: MonotonicTime
  ) async {
    let address = address(environment.runtime.pods(uid: pod.uid).last(where: \.isReady))
    let handlers = handlers
    do {
      _ = try await within(deadline - .now) { try await handlers.hook(hook, id, address: address) }
    } catch where !Task.isCancelled {
      announce("FailedPreStopHook", "PreStopHook failed", container: name, isWarning: true)
    } catch {}
  }

  /// Does what is to be done right after a container's start; if that fails, the container is killed.
  func runPostStartHook(_ container: PodManifest.Container, _ id: ContainerID) async {
    guard let hook = container.postStart else { return }
    let address = address(environment.runtime.pods(uid: pod.uid).last(where: \.isReady))
    let task = Task { [handlers] in try await handlers.hook(hook, id, address: address) }
    postStartHook = task
    if isLeaving { task.cancel() }
    defer { postStartHook = nil }
    do {
      try await withTaskCancellationHandler { try await task.value } onCancel: { task.cancel() }
    } catch {
      // Deleted meanwhile: the deletion stops it with its own grace. If it is the agent that ends, the pod runs on.
      if isLeaving || Task.isCancelled { return }
      environment.logger.info(
        "pod {namespace}/{pod}: postStart of {container}: {error}",
        metadata: [
          "msg": "postStart hook failed", "namespace": "\(pod.namespace)", "pod": "\(pod.name)",
          "container": "\(container.name)", "error": "\(error)",
        ])
      announce(
        "FailedPostStartHook", "PostStartHook failed", container: container.name, isWarning: true)
      announce("Killing", "FailedPostStartHook", container: container.name)
      try? await stop(id, container.name, graceSeconds: pod.graceSeconds)
    }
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

  func prepareVolumes() async {
    if !hasAnnouncedLimits {
      hasAnnouncedLimits = true
      let ports = HostPort.omissions(pod, podCIDRs: environment.podCIDRs)
      let unsupported = Confinement.unsupported(pod, usesCNI: environment.pluginNetwork != nil)
      let missing = unsupported + PodVolumes.omissions(pod) + ports
      if !missing.isEmpty {
        announce(
          "NotSupported", "this node does not support: " + missing.joined(separator: ", "),
          isWarning: true)
      }
    }
    let start = MonotonicTime.now
    var isPending = false
    defer { if !isPending { AgentMetrics.observeVolumes(.now - start, hasFailed: !lifecycle.hasVolumes) } }
    do {
      environment.api.follow(PodVolumes.references(pod), for: pod) { [weak self] in
        Task { await self?.volumesChanged() }
      }
      let used = pod.usedVolumes
      try await volumes.prepare(pod, mounted: mountsChanged)
      guard pod.usedVolumes == used else { throw PodVolumes.MountPending() }
      lifecycle.volumesPrepared()
      // What changed in between, and tokens' ends, are seen at the first look.
      hasStaleVolumes = true
    } catch {
      isPending = error is PodVolumes.MountPending
      if !isPending { announce("FailedMount", "\(error)", isWarning: true) }
      lifecycle.volumesFailed("\(error)", now: .wallClock())
    }
  }
}
