import Containers
import KubeAPI

/// What Kubernetes' documentation allows the controller of one kind to do with its pods.
protocol WorkloadRules {
  /// - Parameters:
  ///   - spec: the controller's.
  ///   - pods: those that it controls before the write.
  func allowsCreation(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool
  func allowsDeletion(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool
}

/// Nothing is deleted, stopped or created without a reason that follows from the users' requests and the faults.
struct ReasonChecker {
  let cluster: Cluster

  private var state: ClusterState { cluster.state }
  private var story: Story { cluster.story }

  func check(_ write: Write) {
    guard write.request?.client.program != "user" else { return }
    let (past, object) = (Past(state: state, story: story, write: write), write.object)
    if write.beginsDeletion {
      let isNamespaceGone: Bool = state.find("Namespace", named: object.namespace)?.isBeingDeleted != false
      story.check(
        !object.namespace.isEmpty && isNamespaceGone || allowsDeletion(past), .reasons, object,
        "was deleted without a reason")
    }
    switch write.kind {
    case "Pod": checkPod(past)
    case "Job": JobRules(past: past, job: object.uid).checkEnd()
    case "ReplicaSet": DeploymentRules(past: past).checkGrowth()
    case "Deployment":
      RolloutVerdictRules(past: past).check()
      Autoscaling.check(write, state, story)
    case "PersistentVolumeClaim": ClaimUsageRules.check(past)
    case "ResourceClaim": DeviceTaintRules.checkAllocation(past)
    case "Node":
      story.check(
        !past.isExact || story.troubledMachines.contains(object.name) || write.isCreation
          || NodeView(write.new).isReady, .reasons, object, "is not ready, and has had no fault")
    default: break
    }
    if write.kind == "Job", write.isCreation {
      story.check(CronJobRules(past: past).allowsCreation, .workloadRules, object, "may not start now")
    }
  }

  /// - Parameter hasFailedProbes: whether its liveness probe has failed as often in a row as its threshold says.
  func check(stopOf sandbox: SandboxStatus, on node: SimulatedNode, hasFailedProbes: Bool) {
    guard let pod: PodView = state.find(uid: sandbox.podUID).map({ PodView($0.object) }) else { return }
    story.check(
      !pod.isActive || hasFailedProbes || node.runtime.hadPressure || pod.app == RestartRules.app
        || pod.app == PinnedPods.ordinary, .reasons, pod,
      "has a container stopped without a reason")
  }

  private func rules(of owner: String, _ past: Past) -> (any WorkloadRules)? {
    switch state.history(of: owner).first?.kind {
    case "ReplicaSet": ReplicaSetRules()
    case "StatefulSet": StatefulSetRules(past: past)
    case "DaemonSet": DaemonSetRules(past: past)
    case "Job": JobRules(past: past, job: owner)
    default: nil
    }
  }

  private func checkPod(_ past: Past) {
    let (write, pod) = (past.write, PodView(past.write.object.object))
    if write.isCreation, let owner: String = pod.controllerUID, let rules = rules(of: owner, past) {
      story.check(
        past.ever(controller: owner) { rules.allowsCreation(of: pod, $0, $1) }, .workloadRules, pod,
        "may not be created now")
    } else if !write.isCreation, PodView(write.old).nodeName != pod.nodeName {
      story.check(Placement(pod: pod).allowsBinding(past), .workloadRules, pod, "may not run on \(pod.nodeName)")
    }
    if write.program == .controllers, PodView(write.old).isReady, !pod.isReady {
      story.check(
        past.ever(node: pod.nodeName) { $0?.isReady != true }, .reasons, pod, "was marked unready on a ready node")
    }
    PinnedPods.check(past)
    if pod.status["reason"] == "Evicted" {
      let node: SimulatedNode? = cluster.nodes.first { $0.machine.name == pod.nodeName }
      story.check(node?.runtime.hadPressure == true, .reasons, pod, "was evicted from a node without pressure")
    }
  }

  private func allowsDeletion(_ past: Past) -> Bool {
    let object: AnyObjectView = AnyObjectView(past.write.old)
    let isOwnerDeleted: Bool = object.controllerUID.flatMap(state.deletion) != nil
    switch past.write.kind {
    case "Pod": return isOwnerDeleted || allowsDeletion(of: PodView(object.object), past)
    case "ReplicaSet": return isOwnerDeleted || DeploymentRules(past: past).allowsDeletion
    case "Job":
      return isOwnerDeleted || CronJobRules(past: past).allowsDeletion
        || object.endTime.map { past.mayHavePassed(object.spec["ttlSecondsAfterFinished"], since: $0) } == true
    // Its owner references prove nothing, since a controller has written them.
    case "PersistentVolumeClaim": return StatefulSetRules(past: past).allowsDeletion(ofClaim: object)
    case "PersistentVolume":
      let claim: AnyObjectView? = state.find(uid: object.spec["claimRef"]["uid"].string)
      return object.spec["persistentVolumeReclaimPolicy"] == "Delete" && object.spec.has("claimRef")
        && claim.map { ![nil, object.name].contains($0.spec["volumeName"].string) } != false
    case "Deployment", "StatefulSet", "DaemonSet", "CronJob", "Service", "Node", "Namespace", "PodDisruptionBudget":
      return false
    default: return true
    }
  }

  private func allowsDeletion(of pod: PodView, _ past: Past) -> Bool {
    if past.write.program == .scheduler { return Placement(pod: pod).allowsPreemption(past) }
    guard past.write.program == .controllers else { return false }
    if !pod.nodeName.isEmpty, state.find("Node", named: pod.nodeName) == nil || isDrivenOut(pod, past) { return true }
    if DeviceTaintRules.allowsEviction(of: pod, past) { return true }
    return Set(past.versions(of: pod.uid).compactMap(\.controllerUID)).contains { owner in
      past.ever(controller: owner) { spec, pods in
        pods.first { $0.uid == pod.uid }.flatMap { rules(of: owner, past)?.allowsDeletion(of: $0, spec, pods) } == true
      }
    }
  }

  /// Whether the pod's node has a NoExecute taint for longer than the pod tolerates it.
  private func isDrivenOut(_ pod: PodView, _ past: Past) -> Bool {
    let hasServed: Bool = past.versions(of: pod.uid).allSatisfy { PodView($0.object).isReady }
    return past.ever(node: pod.nodeName) { node in
      guard let node else { return false }
      return node.taints.contains { taint in
        guard taint["effect"] == "NoExecute" else { return false }
        guard let toleration: Value = pod.tolerations.first(where: { $0["key"] == taint["key"] }) else { return true }
        if hasServed, taint["key"] == "node.kubernetes.io/not-ready", node.condition("Ready")?["status"] != "Unknown" {
          return false
        }
        return past.mayHavePassed(toleration["tolerationSeconds"], since: taint["timeAdded"])
      }
    }
  }
}
