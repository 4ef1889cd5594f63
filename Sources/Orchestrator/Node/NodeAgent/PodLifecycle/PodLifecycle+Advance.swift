import Containers
import KubeAPI

/// How a pod comes to run, and goes on running.
extension PodLifecycle {
  /// The pod is to run: find what is missing and start it.
  mutating func advance(_ plan: inout Plan) {
    let pod = plan.pod
    if let limit = pod.activeDeadlineSeconds {
      plan.wake(at: plan.startTime.adding(.seconds(limit)))
    }
    if plan.round > 0, !endEarlierRounds(&plan) { return }
    // Before the init containers: they would run again, and for nothing, in a new sandbox.
    if pod.containers.allSatisfy({ isFinished($0, plan) }) {
      plan.hasInitialized = true
      plan.isFinal = true
      return wind(down: &plan)
    }
    // In a new sandbox, init containers run again.
    var startable: [(container: PodManifest.Container, attempt: Int, step: Int)] = []
    var initIsDone = true
    let hasStartedMain = pod.containers.contains {
      plan.latest($0).map(plan.isCurrent) ?? false
    }
    // How far the initialization has come in this sandbox. What has let another one begin holds nothing up any more,
    // whatever becomes of it.
    let reached =
      hasStartedMain
      ? pod.initContainers.count
      : pod.initContainers.lastIndex { plan.latest($0).map(plan.isCurrent) ?? false } ?? 0
    for (index, container) in pod.initContainers.enumerated() {
      guard initIsDone else {
        if plan.latest(container).map(plan.isCurrent) != true {
          plan.waiting[container.name] = (plan.waitingReason, "")
        }
        continue
      }
      let latest = plan.latest(container).flatMap { own in
        plan.isCurrent(own) || plan.sandbox == nil && !plan.isSuperseded(own) ? own : nil
      }
      switch latest?.state {
      case .running:
        if let latest {
          if container.isSidecar { supervise(container, latest, &plan) }
          resize(container, latest, &plan)
        }
        // A sidecar lets the next one begin once its postStart hook and its startup probe have succeeded.
        if !container.isSidecar || awaitsPostStart(container, plan) || latest.map({ probes.isStarted($0.id) }) == false
        {
          initIsDone = index < reached
        }
      case .exited(let exit)
      where !container.isSidecar && plan.sandbox != nil && (exit.completesInitialization || index < reached):
        break
      case .exited(let exit) where container.restartPolicy == .never && container.action(after: exit.code) == nil:
        // After a success the sandbox is lost. A pod in which nothing restarts must not initialize twice.
        let runsOnce: Bool = pod.containers.allSatisfy { $0.restartPolicy == .never && $0.restartRules.isEmpty }
        if !exit.completesInitialization || runsOnce {
          plan.isFinal = true
          return wind(down: &plan)
        }
      default:
        initIsDone = index < reached
        if container.isSidecar || !initIsDone, let next = next(container, &plan, isInit: true) {
          startable.append(next)
        }
      }
    }
    plan.hasInitialized = initIsDone

    if initIsDone {
      for container in pod.containers where !isFinished(container, plan) {
        if let latest = plan.latest(container), case .running = latest.state {
          supervise(container, latest, &plan)
          resize(container, latest, &plan)
        } else if let next = next(container, &plan, isInit: false) {
          startable.append(next)
        }
      }
    } else {
      for container in pod.containers where plan.latest(container).map(plan.isSuperseded) ?? true {
        plan.waiting[container.name] = (plan.waitingReason, "")
      }
    }
    startable += ephemeral(&plan)
    guard !startable.isEmpty else {
      // After a restart of the agent the volumes of what runs are to be kept current again.
      if !hasVolumes, plan.sandbox != nil { attempt(.prepareVolumes, volumeFailure, &plan) }
      return
    }

    // What they need first.
    if !hasVolumes {
      attempt(.prepareVolumes, volumeFailure, &plan)
    } else if plan.sandbox == nil {
      let attempt = (plan.sandboxes.map(\.attempt).max() ?? -1) + 1
      if attempt > 0, sandboxFailure == nil {
        plan.announce(
          "SandboxChanged", "Pod sandbox changed, it will be killed and re-created.", isWarning: false)
      }
      self.attempt(.createSandbox(attempt: attempt), sandboxFailure, &plan)
    } else {
      for (container, attempt, step) in startable where !waitsForItsTurn(container, plan) {
        plan.act(.startContainer(container, attempt: attempt, backOffStep: step))
      }
    }
  }

  /// Ephemeral containers that have yet to start. What has run once doesn't run again.
  private mutating func ephemeral(
    _ plan: inout Plan
  ) -> [(container: PodManifest.Container, attempt: Int, step: Int)] {
    guard plan.sandbox != nil else { return [] }
    var startable: [(container: PodManifest.Container, attempt: Int, step: Int)] = []
    for container in plan.pod.ephemeralContainers {
      switch plan.latest(container)?.state {
      case .running: if let latest = plan.latest(container) { resize(container, latest, &plan) }
      case .exited: continue
      case nil where !plan.pod.recordedStatus(container.name)["containerID"].isEmpty: continue
      case .created, nil:
        if let next = next(container, &plan, isInit: false) { startable.append(next) }
      }
    }
    return startable
  }

  private func attempt(_ action: Action, _ failure: Failure?, _ plan: inout Plan) {
    if let failure, failure.isWaiting(at: plan.now) {
      plan.wake(at: failure.retryAt)
    } else {
      plan.act(action)
    }
  }

  /// Whether a container has ended and won't start again.
  func isFinished(_ container: PodManifest.Container, _ plan: Plan) -> Bool {
    guard let latest = plan.latest(container), case .exited(let exit) = latest.state,
      !outdated.contains(latest.id), !resizeRestarts.contains(latest.id), !plan.isSuperseded(latest),
      container.action(after: exit.code) == nil
    else { return false }
    return switch container.restartPolicy {
    case .always: false
    // One that a probe has ended has failed, however politely it went.
    case .onFailure: exit.code == 0 && probes.failedProbe(latest.id) == nil
    case .never: true
    }
  }

  /// The start that a container which doesn't run needs now; nil if it has to wait, which is noted.
  mutating func next(
    _ container: PodManifest.Container, _ plan: inout Plan, isInit: Bool
  ) -> (container: PodManifest.Container, attempt: Int, step: Int)? {
    plan.waiting[container.name] = (plan.waitingReason, "")
    let failure = lastFailure(of: container, plan)
    if let failure, !failure.isWaiting(at: plan.now) {
      // Until the next try has an outcome, that of the last one stays to be seen.
      let shown = plan.pod.recordedStatus(container.name)["state"]["waiting"]
      if let reason = shown["reason"].string {
        plan.waiting[container.name] = (reason, shown["message"].string ?? "")
      }
    } else if let failure {
      plan.wake(at: failure.retryAt)
      plan.waiting[container.name] = (failure.reason, failure.message)
      if failure.reason == Self.pullError {
        let backOffAt = failure.failedAt.adding(.seconds(Limits.imageErrorSeconds))
        if plan.now < backOffAt {
          plan.wake(at: backOffAt)
        } else {
          let message = "Back-off pulling image \"\(failure.image ?? container.image)\""
          plan.waiting[container.name] = (
            "ImagePullBackOff", "\(message): \(failure.reason): \(failure.message)"
          )
          if announcedBackOffs[container.name] != -failure.count {
            announcedBackOffs[container.name] = -failure.count
            plan.announce("BackOff", message, container: container.name, isWarning: false)
            plan.announce("Failed", "Error: ImagePullBackOff", container: container.name)
          }
        }
      }
      return nil
    }
    guard let latest = plan.latest(container) else {
      // Records are gone, but the API knows of earlier runs.
      let restarts = plan.pod.recordedRestarts(container.name, isInit: isInit)
      return (container, restarts.map { $0 + 1 } ?? 0, 0)
    }
    switch latest.state {
    case .running: return nil
    case .created:
      // The agent went between creating and starting: begin that attempt again.
      plan.act(.removeContainer(latest.id))
      return (container, latest.attempt, latest.backOffStep)
    case .exited(let exit):
      let hasRecovered =
        exit.startedAt.map { exit.finishedAt.since($0) >= .seconds(Limits.recoverySeconds) }
        ?? false
      let isResized: Bool = latest.resources.map { $0 != allocation?.containers[container.name] ?? $0 } ?? false
      // One that ended well was not in trouble; in a lost sandbox, or to be resized, it wasn't its own fault; and
      // another image or other resources may put right what was wrong.
      let isInnocent =
        !plan.isInCurrentSandbox(latest) || resizeRestarts.contains(latest.id)
        || latest.imageReference != container.image || isResized
        || plan.isSuperseded(latest) && container.action(after: exit.code) == nil
      let step = hasRecovered || isInnocent ? 0 : latest.backOffStep
      if exit.finishedAt > plan.now, futureEnds[latest.id] == nil { futureEnds[latest.id] = plan.now }
      let end = min(exit.finishedAt, futureEnds[latest.id] ?? exit.finishedAt)
      let backOff: Duration = min(.seconds(Self.backOffSeconds(step: step)), node.longestRestartDelay)
      let startAt = end.adding(backOff)
      // For a container that a probe has ended, the time since the attempt before counts as waited.
      let hasFailedProbe: Bool = probes.failedProbe(latest.id) != nil
      let earlierEnd: Timestamp? = plan.attempts[container.name]?.dropFirst().first?.exit?.finishedAt
      let hasWaited: Bool = hasFailedProbe && earlierEnd.map { end.since($0) >= backOff } ?? true
      if plan.now < startAt, !hasWaited {
        plan.wake(at: startAt)
        let delay = Self.text(backOff)
        let message =
          "back-off \(delay) restarting failed container=\(container.name) pod=\(plan.pod.name)_\(plan.pod.namespace)(\(plan.pod.uid))"
        plan.waiting[container.name] = ("CrashLoopBackOff", message)
        let errorEnd: Timestamp = end.adding(.seconds(Limits.imageErrorSeconds))
        if plan.now < errorEnd, let error = startError(of: latest) {
          plan.waiting[container.name] = error
          plan.wake(at: errorEnd)
        }
        if announcedBackOffs[container.name] != latest.attempt {
          announcedBackOffs[container.name] = latest.attempt
          plan.announce(
            "BackOff",
            "Back-off restarting failed container \(container.name) in pod \(plan.pod.name)_\(plan.pod.namespace)(\(plan.pod.uid))",
            container: container.name)
        }
        return nil
      }
      // It starts at once: until then its end is what there is to say, unless a start has failed since.
      // An end that the agent caused shows only as the last state, or clients would take it for the container's own.
      let isReplaced: Bool = hasFailedProbe || outdated.contains(latest.id) || resizeRestarts.contains(latest.id)
      if failure == nil, !isReplaced, !plan.isSuperseded(latest) { plan.waiting[container.name] = nil }
      if failure == nil, isReplaced, plan.isInCurrentSandbox(latest) { holdStatus(for: container, since: end, &plan) }
      return (container, latest.attempt + 1, step + 1)
    }
  }

  /// A kubelet stops a container and starts its successor in one step, so the pod stays ready if the successor is ready
  /// at once. A slow pull must not hide the outage for long.
  private func holdStatus(for container: PodManifest.Container, since end: Timestamp, _ plan: inout Plan) {
    let limit: Timestamp = end.adding(Limits.replacement)
    guard plan.now < limit, plan.pod.recordedStatus(container.name)["ready"] == true, container.postStart == nil,
      container.probes[.readiness] == nil, container.probes[.startup] == nil
    else { return }
    plan.holdsStatus = true
    plan.wake(at: limit)
  }

  /// As Go prints durations of whole milliseconds: `45ms`, `1.08s`, `5m0s`.
  static func text(_ duration: Duration) -> String {
    let milliseconds = Int64(duration / .milliseconds(1))
    if (1..<1_000).contains(milliseconds) { return "\(milliseconds)ms" }
    let minutes = milliseconds / 60_000
    var fraction = String(String(1_000 + milliseconds % 1_000).dropFirst())
    while fraction.last == "0" { fraction.removeLast() }
    return (minutes > 0 ? "\(minutes)m" : "") + "\(milliseconds / 1_000 % 60)"
      + (fraction.isEmpty ? "" : "." + fraction) + "s"
  }
}
