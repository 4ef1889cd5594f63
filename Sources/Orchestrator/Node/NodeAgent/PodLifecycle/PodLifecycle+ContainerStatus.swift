import Containers
import KubeAPI

/// The containers' entries in a pod's status.
extension PodLifecycle {
  func containerStatus(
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
      last = attempts.first { $0.exit != nil }
    } else {
      switch latest?.state {
      case .running(let since):
        isRunning = true
        status["state"]["running"]["startedAt"] = Value(since)
      case .exited:
        if let latest { status["state"]["terminated"] = Self.terminated(latest, plan.pod) }
      case .created, nil:
        status["state"]["waiting"]["reason"] = Value(plan.waitingReason)
      }
      last = attempts.dropFirst().first { $0.exit != nil }
    }
    let known: Value = plan.pod.recordedStatus(container.name)
    status["lastState"] =
      last.map { ["terminated": Self.terminated($0, plan.pod)] } ?? Self.lastState(from: known, before: latest)
    let hasSucceeded =
      isInit && !container.isSidecar && latest.map { $0.exit?.code == 0 && !plan.isSuperseded($0) } ?? false
    let isReady = isRunning && shutdownGraceSeconds == nil && (latest.map { probes.isReady($0.id) } ?? false)
    status["ready"] = Value(isReady && (!isInit || container.isSidecar) || hasSucceeded)
    status["restartCount"] = Value(
      latest?.attempt ?? plan.pod.recordedRestarts(container.name, isInit: isInit) ?? 0)
    status["image"] = Value(latest?.imageReference ?? container.image)
    status["imageID"] = Value(latest?.imageID ?? "")
    // Where the node's records are gone, the last one that the API knows tells that there was one.
    let recorded = known["containerID"].string ?? ""
    if let latest, latest.state != .created {
      status["containerID"] = Value(latest.qualifiedID)
    } else if !recorded.isEmpty {
      status["containerID"] = Value(recorded)
    }
    status["started"] = Value(isRunning && (latest.map { probes.isStarted($0.id) } ?? false))
    if let user = latest?.user { status["user"] = user }
    let mounts = plan.pod.specification(of: container.name)["volumeMounts"].elements
    if !mounts.isEmpty { status["volumeMounts"] = .array(mounts.map(Self.mountStatus)) }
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

  /// The `lastState` of a container whose earlier attempts only the API remembers.
  private static func lastState(from recorded: Value, before latest: ContainerStatus?) -> Value {
    let isEarlier: Bool = recorded["containerID"].string != latest?.qualifiedID
    if isEarlier, recorded["state"].has("terminated") { return recorded["state"] }
    if let end: Value = recorded["lastState"].find("terminated") {
      return end["containerID"].string == latest?.qualifiedID ?? "" ? [:] : recorded["lastState"]
    }
    guard isEarlier, recorded["state"].has("running") else { return [:] }
    return unknownEnd(when: "deleted.  The container used to be Running")
  }

  private static func unknownEnd(when event: String) -> Value {
    let message: String = "The container could not be located when the pod was \(event)"
    return ["terminated": ["exitCode": 137, "reason": "ContainerStatusUnknown", "message": Value(message)]]
  }

  /// In a pod that has ended, containers whose turn had come count as terminated, also if they never ran.
  static func endWaitingContainers(_ initStatuses: inout [Value], _ statuses: inout [Value]) {
    func hasRun(_ status: Value) -> Bool { !status["state"].has("waiting") || !status["lastState"].isEmpty }
    func end(_ status: inout Value) {
      if status["state"].has("waiting") { status["state"] = unknownEnd(when: "terminated") }
    }
    if initStatuses.last.map({ $0["ready"] == true }) ?? true || statuses.contains(where: hasRun) {
      for index in statuses.indices { end(&statuses[index]) }
    }
    let reached: Int = initStatuses.lastIndex(where: hasRun) ?? 0
    for index in initStatuses.indices where index <= reached { end(&initStatuses[index]) }
  }

  private static func terminated(_ container: ContainerStatus, _ pod: PodManifest) -> Value {
    guard let exit = container.exit else { return .null }
    var value: Value = ["exitCode": Value(exit.code), "reason": Value(exit.reason)]
    if !exit.message.isEmpty {
      let count: Int = pod.initContainers.count + pod.containers.count + pod.ephemeralContainers.count
      let share: Int = Limits.terminationMessageBytes / count
      value["message"] = Value(String(decoding: exit.message.utf8.prefix(share), as: UTF8.self))
    }
    value["startedAt"] = Value(exit.startedAt ?? Timestamp(secondsSinceEpoch: 0))
    value["finishedAt"] = Value(exit.finishedAt)
    value["containerID"] = Value(container.qualifiedID)
    return value
  }
}
