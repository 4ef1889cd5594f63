import Containers
import HostEnvironment
import KubeAPI
import Logging

/// The postStart and preStop hooks, and the stop that follows the latter.
extension PodWorker {
  func runPostStartHook(_ id: ContainerID, _ name: String) async {
    do {
      try await run(pod.container(name)?.postStart, in: id)
      if !Task.isCancelled { lifecycle.postStartResults[id] = .succeeded }
    } catch {
      if Task.isCancelled { return }
      environment.logger.info(
        "pod {namespace}/{pod}: postStart of {container}: {error}",
        metadata: [
          "msg": "postStart hook failed", "namespace": "\(pod.namespace)", "pod": "\(pod.name)",
          "container": "\(name)", "error": "\(error)",
        ])
      announce("FailedPostStartHook", "PostStartHook failed", container: name, isWarning: true)
      lifecycle.postStartResults[id] = .failed("\(error)")
    }
  }

  /// Asks a container to stop, after its preStop hook if it has one. The hook runs beside the worker, so that other
  /// containers are stopped meanwhile, and takes its time from the grace period. Of several calls, the earliest
  /// deadline holds.
  func stop(_ id: ContainerID, _ name: String, graceSeconds: Int64) async throws {
    let runtime: any ContainerRuntime = environment.runtime
    let least: Duration = .seconds(PodLifecycle.Limits.leastGraceSeconds)
    guard graceSeconds > 0, lifecycle.preparations[id] == nil, preStopHooks[id] == nil || isInPreStopHook(id),
      let hook = preStopHook(id, name)
    else { return try await runtime.stopContainer(id, timeout: max(.seconds(graceSeconds), least)) }
    lifecycle.stopBegan(id)
    let deadline: MonotonicTime = .after(seconds: graceSeconds)
    Task {
      await Self.wait(for: hook, until: deadline)
      // If the agent has ended, the next one runs the hook again before it sends the signal.
      guard preStopHooks[id] != nil else { return }
      try? await runtime.stopContainer(id, timeout: max(deadline - .now, least))
      lifecycle.stopEnded(id)
      poke()
    }
  }

  private func isInPreStopHook(_ id: ContainerID) -> Bool { lifecycle.stopping.contains(id) }

  /// Runs the preStop hook of a container whose turn to stop comes later.
  func prepareStop(_ id: ContainerID, _ name: String, graceSeconds: Int64) {
    guard let hook = preStopHook(id, name) else { return lifecycle.preparationEnded(id) }
    lifecycle.preparationBegan(id)
    Task {
      await Self.wait(for: hook, until: .after(seconds: graceSeconds))
      lifecycle.preparationEnded(id)
      poke()
    }
  }

  /// The task of a container's preStop hook, begun if necessary; nil without a hook, or after the stop signal.
  private func preStopHook(_ id: ContainerID, _ name: String) -> Task<Void, Never>? {
    guard let hook: ContainerHandler = pod.container(name)?.preStop else { return nil }
    let containers: [ContainerStatus] = environment.runtime.pods(uid: pod.uid).flatMap(\.containers)
    guard containers.contains(where: { $0.id == id && !$0.isStopping }) else { return nil }
    if let task = preStopHooks[id] { return task }
    for old in preStopHooks.keys where !containers.contains(where: { $0.id == old }) {
      preStopHooks.removeValue(forKey: old)?.cancel()
      lifecycle.stopEnded(old)
    }
    preStopHooks[id] = Task {
      do { try await run(hook, in: id) } catch {
        // A hook that outlasts the grace period has failed too, unless all it does is sleep.
        if case .sleep = hook { return }
        guard preStopHooks[id] != nil else { return }
        announce("FailedPreStopHook", "PreStopHook failed", container: name, isWarning: true)
      }
    }
    return preStopHooks[id]
  }

  private static func wait(for hook: Task<Void, Never>, until deadline: MonotonicTime) async {
    let timer: Task<Void, any Error> = Task {
      try await Task.pause(until: deadline)
      hook.cancel()
    }
    await hook.value
    timer.cancel()
  }

  private func run(_ hook: ContainerHandler?, in id: ContainerID) async throws {
    guard let hook else { return }
    let address: String? = address(environment.runtime.pods(uid: pod.uid).last(where: \.isReady))
    if let announcement = try await handlers.hook(hook, id, address: address) { announce(announcement) }
  }
}
