import Containers
import KubeAPI

extension PodLifecycle {
  /// The pod's `status`, as Kubernetes words it.
  func status(_ plan: Plan) -> Value {
    let pod = plan.pod
    let previous = pod.object["status"]
    let initStatuses = pod.initContainers.map { containerStatus($0, plan, isInit: true) }
    let statuses = pod.containers.map { containerStatus($0, plan, isInit: false) }
    var (phase, reason, message) = phase(plan, initStatuses, statuses)
    if phase == "Failed", reason == nil, plan.wasInterrupted {
      (reason, message) = ("Terminated", Plan.shutdownMessage)
    }
    if ["Succeeded", "Failed"].contains(pod.recordedPhase) {
      // A final phase is final.
      phase = pod.recordedPhase
      reason = previous["reason"].string
      message = previous["message"].string
    }

    var status: Value = ["phase": Value(phase)]
    status["observedGeneration"] = pod.object["metadata"]["generation"]
    status["conditions"] = conditions(plan, phase, initStatuses, statuses)
    // Explicit nulls take earlier values away: the status is published as a merge patch.
    for (key, text) in [("reason", reason), ("message", message)] {
      if let text {
        status[key] = Value(text)
      } else if !previous[key].isNull {
        status.set(key, to: .null)
      }
    }
    if let address = node.addresses.first {
      status["hostIP"] = Value(address)
      status["hostIPs"] = .array(node.addresses.map { ["ip": Value($0)] })
    }
    let podAddresses = pod.usesHostNetwork ? node.addresses : plan.sandbox?.addresses ?? []
    if let podAddress = podAddresses.first, plan.sandbox != nil {
      status["podIP"] = Value(podAddress)
      status["podIPs"] = .array(podAddresses.map { ["ip": Value($0)] })
    } else if !previous["podIP"].isNull, !plan.isFinal {
      status.set("podIP", to: .null)
      status.set("podIPs", to: .null)
    }
    status["startTime"] = Value(plan.startTime)
    if !initStatuses.isEmpty { status["initContainerStatuses"] = .array(initStatuses) }
    status["containerStatuses"] = .array(statuses)
    if !pod.ephemeralContainers.isEmpty {
      status["ephemeralContainerStatuses"] = .array(
        pod.ephemeralContainers.map { container in
          var own = containerStatus(container, plan, isInit: false)
          // Nothing waits for them, so they are never ready.
          own["ready"] = false
          own["started"] = nil
          return own
        })
    }
    status["qosClass"] = pod.qosClass
    if node.version.has(.inPlacePodLevelResourcesVerticalScaling) { addPodResources(to: &status, plan) }
    return status
  }

  // MARK: Containers

  private func containerStatus(
    _ container: PodManifest.Container, _ plan: Plan, isInit: Bool
  ) -> Value {
    let attempts = plan.attempts[container.name] ?? []
    let latest = attempts.first
    var status: Value = ["name": Value(container.name)]
    var isRunning = false
    var last: ContainerStatus?
    if let waiting = plan.waiting[container.name] {
      status["state"]["waiting"]["reason"] = Value(waiting.reason)
      if !waiting.message.isEmpty { status["state"]["waiting"]["message"] = Value(waiting.message) }
      last = attempts.first { Self.hasExited($0) }
    } else {
      switch latest?.state {
      case .running(let since):
        isRunning = true
        status["state"]["running"]["startedAt"] = Value(since)
      case .exited:
        if let latest { status["state"]["terminated"] = Self.terminated(latest) }
      case .created, nil:
        status["state"]["waiting"]["reason"] = Value(plan.waitingReason)
      }
      last = attempts.dropFirst().first { Self.hasExited($0) }
    }
    status["lastState"] = last.map { ["terminated": Self.terminated($0)] } ?? .object([:])
    let hasSucceeded =
      isInit && !container.isSidecar && latest.map { Self.exit($0)?.code == 0 && !plan.isSuperseded($0) } ?? false
    let isReady = isRunning && shutdownGraceSeconds == nil && (latest.map { probes.isReady($0.id) } ?? false)
    status["ready"] = Value(isReady && (!isInit || container.isSidecar) || hasSucceeded)
    status["restartCount"] = Value(
      latest?.attempt ?? plan.pod.recordedRestarts(container.name, isInit: isInit) ?? 0)
    status["image"] = Value(latest?.imageReference ?? container.image)
    status["imageID"] = Value(latest?.imageID ?? "")
    // Where the node's records are gone, the last one that the API knows tells that there was one.
    let recorded = plan.pod.recordedStatus(container.name)["containerID"].string ?? ""
    if let latest {
      status["containerID"] = Value(latest.qualifiedID)
    } else if !recorded.isEmpty {
      status["containerID"] = Value(recorded)
    }
    status["started"] = Value(isRunning && (latest.map { probes.isStarted($0.id) } ?? false))
    if let user = latest?.user { status["user"] = user }
    let mounts = plan.pod.specification(of: container.name)["volumeMounts"].elements
    if latest != nil, !mounts.isEmpty { status["volumeMounts"] = .array(mounts.map(Self.mountStatus)) }
    if let promised = allocation?.containers[container.name],
      !promised.isEmpty || node.version.has(.inPlacePodLevelResourcesVerticalScaling),
      !isInit || container.isSidecar || node.version.has(.inPlacePodVerticalScalingInitContainers)
    {
      status["allocatedResources"] = promised["requests"]
      status["resources"] = promised
      if isRunning, let held = latest?.resources { status["resources"] = held }
    }
    return status
  }

  private static func mountStatus(_ mount: Value) -> Value {
    var status: Value = ["name": mount["name"], "mountPath": mount["mountPath"]]
    if mount["readOnly"] == true {
      status["readOnly"] = true
      status["recursiveReadOnly"] = ContainerPreparation.isReadOnlyBelow(mount) ? "Enabled" : "Disabled"
    }
    return status
  }

  private static func exit(_ container: ContainerStatus) -> ContainerStatus.Exit? {
    if case .exited(let exit) = container.state { exit } else { nil }
  }

  private static func hasExited(_ container: ContainerStatus) -> Bool { exit(container) != nil }

  private static func terminated(_ container: ContainerStatus) -> Value {
    guard let exit = exit(container) else { return .null }
    var value: Value = ["exitCode": Value(exit.code), "reason": Value(exit.reason)]
    if !exit.message.isEmpty { value["message"] = Value(exit.message) }
    value["startedAt"] = Value(exit.startedAt ?? Timestamp(secondsSinceEpoch: 0))
    value["finishedAt"] = Value(exit.finishedAt)
    value["containerID"] = Value(container.qualifiedID)
    return value
  }

  // MARK: Phase

  /// Kubernetes' rules: Pending until every container has been started once, final once none will be
  /// started again.
  private func phase(
    _ plan: Plan, _ initStatuses: [Value], _ statuses: [Value]
  ) -> (phase: String, reason: String?, message: String?) {
    if let eviction, !plan.pod.isDeleted, plan.running.isEmpty { return ("Failed", eviction.reason, eviction.message) }
    if plan.isOverdue, !plan.pod.isDeleted, plan.running.isEmpty {
      return ("Failed", Plan.deadlineReason, Plan.deadlineMessage)
    }
    if !plan.hasInitialized, plan.isFinal, !plan.pod.isDeleted, plan.running.isEmpty {
      return ("Failed", nil, nil)
    }
    var isWaiting = !plan.hasInitialized && !initStatuses.isEmpty && !plan.isFinal
    var running = 0
    var stopped = 0
    var succeeded = 0
    for (container, status) in zip(plan.pod.containers, statuses) {
      let state = status["state"]
      if !state["running"].isNull {
        running += 1
      } else if !state["terminated"].isNull {
        stopped += 1
        let name = state["terminated"]["containerID"].string?.split(separator: "/").last ?? ""
        let id = ContainerID(rawValue: String(name))
        let startsAgain = probes.failedProbe(id) != nil || resizeRestarts.contains(id)
        if state["terminated"]["exitCode"].integer == 0, container.restartPolicy == .never || !startsAgain {
          succeeded += 1
        }
      } else if !status["lastState"]["terminated"].isNull {
        stopped += 1
      } else {
        isWaiting = true
      }
    }
    if isWaiting {
      // A deleted pod starts nothing more. Who waits for its end, as a Job may, must see one.
      return (plan.pod.isDeleted && plan.running.isEmpty ? "Failed" : "Pending", nil, nil)
    }
    if running > 0 { return ("Running", nil, nil) }
    if stopped == 0 { return ("Pending", nil, nil) }
    // A sidecar has yet to stop.
    if !plan.running.isEmpty { return ("Running", nil, nil) }
    // A deleted pod's containers will not be restarted, whatever its policy says.
    if !plan.isFinal, !plan.pod.containers.allSatisfy({ isFinished($0, plan) }) { return ("Running", nil, nil) }
    return (stopped == succeeded ? "Succeeded" : "Failed", nil, nil)
  }

  // MARK: Conditions

  private func conditions(
    _ plan: Plan, _ phase: String, _ initStatuses: [Value], _ statuses: [Value]
  ) -> Value {
    let previous = plan.pod.object["status"]["conditions"].elements
    func known(_ type: String) -> Value? { previous.first { $0["type"].string == type } }
    func condition(
      _ type: String, _ isTrue: Bool, reason: String? = nil, message: String? = nil
    ) -> Value {
      let text = isTrue ? "True" : "False"
      let old = known(type)
      var value: Value = ["type": Value(type), "status": Value(text)]
      value["observedGeneration"] = plan.pod.object["metadata"]["generation"]
      value.set("lastProbeTime", to: .null)
      value["lastTransitionTime"] =
        old?["status"].string == text
        ? old?["lastTransitionTime"] ?? Value(plan.now) : Value(plan.now)
      if let reason { value["reason"] = Value(reason) }
      if let message { value["message"] = Value(message) }
      return value
    }
    func names(_ statuses: [Value]) -> String {
      "[" + statuses.compactMap { $0["name"].string }.joined(separator: " ") + "]"
    }

    let isFinal = phase == "Succeeded" || phase == "Failed"
    let incomplete = initStatuses.filter { $0["ready"].bool != true }
    // Once one of the others has run the pod counts as initialized, whatever becomes of its sidecars.
    let hasBegun = statuses.contains { !$0["state"]["running"].isNull || !$0["state"]["terminated"].isNull }
    let isInitialized =
      phase == "Succeeded" || plan.hasInitialized || hasBegun || incomplete.isEmpty
      || plan.round > 0 && known("Initialized")?["status"] == "True"
    let sidecars = Set(plan.pod.initContainers.filter(\.isSidecar).map(\.name))
    let unready =
      (initStatuses.filter { sidecars.contains($0["name"].string ?? "") } + statuses)
      .filter { $0["ready"].bool != true }
    let notReady: (reason: String, message: String?)? =
      switch phase {
      case "Succeeded": ("PodCompleted", nil)
      case "Failed": ("PodFailed", nil)
      default:
        unready.isEmpty
          ? nil : ("ContainersNotReady", "containers with unready status: \(names(unready))")
      }
    let closedGates = plan.pod.readinessGates.filter { known($0)?["status"].string != "True" }
    let gates: (reason: String, message: String?)? =
      closedGates.isEmpty
      ? nil
      : (
        "ReadinessGatesNotReady",
        closedGates.map {
          "corresponding condition of pod readiness gate \"\($0)\" is not \"True\"."
        }
        .joined(separator: " ")
      )
    let podNotReady = notReady ?? gates

    var own = [
      condition("PodReadyToStartContainers", plan.sandbox != nil && !isFinal),
      isInitialized
        ? condition("Initialized", true, reason: phase == "Succeeded" ? "PodCompleted" : nil)
        : condition(
          "Initialized", false, reason: "ContainersNotInitialized",
          message: "containers with incomplete status: \(names(incomplete))"),
      condition(
        "Ready", podNotReady == nil, reason: podNotReady?.reason, message: podNotReady?.message),
      condition(
        "ContainersReady", notReady == nil, reason: notReady?.reason, message: notReady?.message),
    ]
    if phase == "Failed", eviction?.isDisruption != false,
      let message = eviction?.message ?? (plan.wasInterrupted ? Plan.shutdownMessage : nil)
    {
      own.append(condition("DisruptionTarget", true, reason: "TerminationByKubelet", message: message))
    }
    if let (container, exit) = plan.trigger, !plan.isFinal {
      let message: String = "Container \(container.name) exited with code \(exit.code), triggering pod restart"
      own.append(condition("AllContainersRestarting", true, reason: "ContainerExited", message: message))
    } else if known("AllContainersRestarting") != nil {
      own.append(condition("AllContainersRestarting", false))
    }
    if let pendingResize, !isFinal {
      own.append(
        condition("PodResizePending", true, reason: pendingResize.reason, message: pendingResize.message))
    }
    // A status with the new generation and neither condition would say that the resize is complete.
    let isUnjudged: Bool =
      pendingResize == nil && !plan.isFinal && allocation != PodAllocation(askedBy: plan.pod.object)
    if isResizing(plan) || isUnjudged, !isFinal {
      own.append(
        condition("PodResizeInProgress", true, reason: resizeFailure?.reason, message: resizeFailure?.message))
    }
    // What others set stays. PodScheduled is the node's from the binding on, and keeps its place.
    let types = Set(own.compactMap { $0["type"].string }).union(["PodResizePending", "PodResizeInProgress"])
    var foreign = previous.filter { !types.contains($0["type"].string ?? "") }
    if let index = foreign.firstIndex(where: { $0["type"] == "PodScheduled" }) {
      foreign[index] = condition("PodScheduled", true)
    } else {
      foreign.append(condition("PodScheduled", true))
    }
    return .array(own + foreign)
  }
}
