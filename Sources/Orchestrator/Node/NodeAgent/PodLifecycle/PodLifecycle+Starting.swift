import Containers
import KubeAPI

/// The time from the decision to start a container until its postStart hook has succeeded.
///
/// Until then the container is reported as waiting, isn't probed, and holds up the containers after it. So a status
/// that says `running` also shows the next agent that the hook has succeeded; without one, that agent runs it again.
extension PodLifecycle {
  enum HookResult: Sendable, Equatable {
    case succeeded
    case failed(String)
  }

  mutating func followPostStartHooks(_ plan: inout Plan, isFirstDecision: Bool) {
    for container in plan.pod.initContainers + plan.pod.containers where awaitsPostStart(container, plan) {
      guard let latest: ContainerStatus = plan.latest(container) else { continue }
      let recorded: Value = plan.pod.recordedStatus(container.name)
      // A restored store may not know a container that has long been serving, and a second hook could break that.
      let isSettled: Bool =
        isFirstDecision && !latest.isStopping && plan.now.since(latest.createdAt) >= .seconds(Limits.recoverySeconds)
      if recorded["containerID"].string == latest.qualifiedID ? recorded["state"].has("running") : isSettled {
        postStartResults[latest.id] = .succeeded
      } else {
        plan.waiting[container.name] = startError(of: latest) ?? (plan.waitingReason, "")
      }
    }
  }

  /// Whether the container runs, and its postStart hook has failed or has yet to end.
  func awaitsPostStart(_ container: PodManifest.Container, _ plan: Plan) -> Bool {
    guard container.postStart != nil, let latest = plan.latest(container), case .running = latest.state else {
      return false
    }
    return postStartResults[latest.id] != .succeeded
  }

  /// Why a container that was created never came to count as running.
  func startError(of container: ContainerStatus) -> (reason: String, message: String)? {
    if case .failed(let message) = postStartResults[container.id] { return ("PostStartHookError", message) }
    guard case .exited(let exit) = container.state, exit.reason == "StartError" else { return nil }
    return ("RunContainerError", exit.message)
  }

  /// Whether a container's first start waits for an earlier container's. Service meshes rely on that order: the
  /// proxy's postStart hook keeps the application from starting without a network. A restart waits for no other.
  func waitsForItsTurn(_ container: PodManifest.Container, _ plan: Plan) -> Bool {
    func isFirstStart(_ name: String) -> Bool {
      !plan.attempts[name, default: []].contains { plan.isCurrent($0) && $0.exit != nil }
    }
    guard let place: Int = plan.pod.containers.firstIndex(where: { $0.name == container.name }),
      !fetching.contains(container.name), isFirstStart(container.name)
    else { return false }
    return plan.pod.containers[..<place].contains { earlier in
      // Pulls that fail slowly, again and again, must not keep a later container from its first try.
      let isAhead: Bool = failures[earlier.name] == nil || failures[container.name] != nil
      return isFirstStart(earlier.name)
        && (fetching.contains(earlier.name) && isAhead || awaitsPostStart(earlier, plan))
    }
  }

  /// The last failure to make a container. Containers that need the same image share its back-off.
  func lastFailure(of container: PodManifest.Container, _ plan: Plan) -> Failure? {
    if let own: Failure = failures[container.name] { return own }
    guard !failures.isEmpty, !fetching.contains(container.name), plan.latest(container) == nil else { return nil }
    return plan.pod.containers.filter { $0.pullPolicy == container.pullPolicy }.compactMap { failures[$0.name] }
      .first { $0.reason == Self.pullError && $0.image == container.image }
  }
}

extension ContainerStatus {
  var exit: Exit? { if case .exited(let exit) = state { exit } else { nil } }
}

extension ContainerStatus.Exit {
  /// Whether an init container has done its work. A script may exit with 0 after the kernel has killed its child.
  var completesInitialization: Bool { code == 0 && reason != "OOMKilled" }
}
