import Containers
import KubeAPI

extension PodLifecycle {
  /// The pod's `status`, as Kubernetes words it.
  func status(_ plan: Plan) -> Value {
    let pod = plan.pod
    let previous = pod.object["status"]
    var initStatuses = pod.initContainers.map { containerStatus($0, plan, isInit: true) }
    var statuses = pod.containers.map { containerStatus($0, plan, isInit: false) }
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
    let hasEnded: Bool = ["Succeeded", "Failed"].contains(phase) && plan.running.isEmpty
    if hasEnded { Self.endWaitingContainers(&initStatuses, &statuses) }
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
    // A short pod may end before any status with its address has reached the API.
    let sandbox: SandboxStatus? = hasEnded ? plan.sandboxes.last : plan.sandbox
    let podAddresses = pod.usesHostNetwork ? node.addresses : sandbox?.addresses ?? []
    if let podAddress = podAddresses.first {
      status["podIP"] = Value(podAddress)
      status["podIPs"] = .array(podAddresses.map { ["ip": Value($0)] })
    } else if !previous["podIP"].isNull, !plan.isFinal {
      status.set("podIP", to: .null)
      status.set("podIPs", to: .null)
    }
    status["startTime"] = Value(plan.startTime)
    if !initStatuses.isEmpty { status["initContainerStatuses"] = .array(initStatuses) }
    status["containerStatuses"] = .array(statuses.sorted { $0["name"].string ?? "" < $1["name"].string ?? "" })
    if !pod.ephemeralContainers.isEmpty {
      status["ephemeralContainerStatuses"] = .array(
        pod.ephemeralContainers.sorted { $0.name < $1.name }.map { container in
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

  // MARK: Phase

  /// Kubernetes' rules: Pending until every container has been started once, final once none will be
  /// started again.
  private func phase(
    _ plan: Plan, _ initStatuses: [Value], _ statuses: [Value]
  ) -> (phase: String, reason: String?, message: String?) {
    if let eviction, plan.running.isEmpty { return ("Failed", eviction.reason, eviction.message) }
    if plan.isOverdue, plan.running.isEmpty {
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
    let incomplete: [Value] = zip(plan.pod.initContainers, initStatuses)
      .filter { $1[$0.isSidecar ? "started" : "ready"] != true || $1["state"]["terminated"]["reason"] == "OOMKilled" }
      .map(\.1)
    let staysInitialized: Bool = plan.round > 0 || isFinal || node.version.has(.restartAllContainersOnContainerExits)
    // Once one of the others has run the pod counts as initialized, whatever becomes of its sidecars.
    let hasBegun = statuses.contains { !$0["state"]["running"].isNull || !$0["state"]["terminated"].isNull }
    let isInitialized =
      phase == "Succeeded" || plan.hasInitialized || hasBegun || incomplete.isEmpty
      || staysInitialized && known("Initialized")?["status"] == "True"
    let sidecars = Set(plan.pod.initContainers.filter(\.isSidecar).map(\.name))
    let unready =
      (initStatuses.filter { sidecars.contains($0["name"].string ?? "") } + statuses)
      .filter { $0["ready"].bool != true }
    // A pod that is deleted before its containers have run fails, but its conditions keep their reason.
    let wasCutShort: Bool =
      plan.pod.isDeleted && known("ContainersReady")?["reason"] != "PodFailed"
      && statuses.contains { $0["state"].has("waiting") && $0["lastState"].isEmpty }
    let notReady: (reason: String, message: String?)? =
      switch phase {
      case "Succeeded": ("PodCompleted", nil)
      case _ where phase == "Failed" && !wasCutShort || plan.isOverdue: ("PodFailed", nil)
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
        closedGates.map { gate in
          (known(gate)?["status"].string).map {
            "the status of pod readiness gate \"\(gate)\" is not \"True\", but \($0)"
          } ?? "corresponding condition of pod readiness gate \"\(gate)\" does not exist."
        }
        .joined(separator: ", ")
      )
    let podNotReady = notReady ?? gates

    let hasSandbox: Bool = plan.sandbox != nil && !isFinal
    var own = [
      hasSandbox || !node.version.has(.sandboxConditionMessage)
        ? condition("PodReadyToStartContainers", hasSandbox)
        : condition(
          "PodReadyToStartContainers", false, reason: "PodSandboxNotReady",
          message: plan.sandboxes.isEmpty ? "no pod sandbox exists" : "pod sandbox is not ready"),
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
      let message = eviction?.disruption ?? (plan.wasInterrupted ? Plan.shutdownMessage : nil)
    {
      own.append(condition("DisruptionTarget", true, reason: "TerminationByKubelet", message: message))
    }
    if plan.trigger != nil, !plan.isFinal {
      let message: String = "container exited with restart policy rule"
      own.append(condition("AllContainersRestarting", true, reason: "RestartAllContainersStarted", message: message))
    } else if (plan.pod.initContainers + plan.pod.containers).contains(where: \.mayRestartAll) {
      own.append(condition("AllContainersRestarting", false, reason: isFinal ? notReady?.reason : nil))
    }
    // A resize's condition names the generation that it is about, and another reason is a transition.
    func resizeCondition(_ type: String, _ reason: String?, _ message: String?, generation: Int64?) -> Value {
      var value: Value = condition(type, true, reason: reason, message: message)
      if let generation, generation > 0 { value["observedGeneration"] = Value(generation) }
      if known(type)?["reason"].string != reason { value["lastTransitionTime"] = Value(plan.now) }
      return value
    }
    if let pending: PendingResize = pendingResize, !isFinal {
      own.append(resizeCondition("PodResizePending", pending.reason, pending.message, generation: pending.generation))
    }
    // A status with the new generation and neither condition would say that the resize is complete.
    let isUnjudged: Bool =
      pendingResize == nil && !plan.isFinal && allocation != PodAllocation(askedBy: plan.pod.object)
    if isResizing(plan) || isUnjudged, !isFinal {
      own.append(
        resizeCondition(
          "PodResizeInProgress", resizeFailure?.reason, resizeFailure?.message,
          generation: isUnjudged ? nil : resizeGeneration))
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
