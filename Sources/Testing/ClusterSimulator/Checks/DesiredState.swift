import KubeAPI
import Linux

/// Finds where a cluster differs from what its objects ask for. It shares no code with the controllers.
struct DesiredState {
  let cluster: Cluster

  private var state: ClusterState { cluster.state }
  private var devices: DeviceChecker { DeviceChecker(cluster: cluster) }
  private var nodes: [SimulatedNode] { cluster.nodes.filter { !$0.isLost } }

  var difference: (object: AnyObjectView, text: String)? {
    // Causes come before their effects.
    let first: [String] = ["Node", "Pod", "ReplicaSet"]
    for kind in first + state.objects.keys.filter({ !first.contains($0) && $0 != "ClusterRole" }).sorted(by: >) {
      for object in state.all(kind) {
        if let text = difference(of: object, kind) { return (object, text) }
      }
    }
    return nil
  }

  private func difference(of object: AnyObjectView, _ kind: String) -> String? {
    if isStranded(object, kind) { return nil }
    if kind == "ResourceClaim", object.status.has("allocation") {
      return devices.leak(in: ResourceClaimView(object.object))
    }
    if object.isBeingDeleted {
      let isHeld: Bool =
        kind == "PersistentVolumeClaim" && !users(of: object).isEmpty
        || kind == "ServiceCIDR" && !ServiceRanges.holders(in: state).isEmpty
      return isHeld ? nil : "is still being deleted"
    }
    if OddOwners.mustStay(object) { return nil }
    if object.ownerReferences.contains(where: { state.find(uid: $0.uid) == nil }) { return "has outlived its owner" }
    let (spec, status) = (object.spec, object.status)
    switch kind {
    case "Node": return difference(of: NodeView(object.object))
    case "Pod": return difference(of: PodView(object.object))
    case "DeviceTaintRule": return DeviceTaintRules(state: state).difference(of: object)
    case "Service": return spec.has("selector") ? difference(ofService: object) : nil
    case "Deployment", "ReplicaSet", "StatefulSet", "DaemonSet": return difference(ofWorkload: object, kind)
    case "Job":
      return object.endTime == nil
        ? "has not ended" : spec.has("ttlSecondsAfterFinished") ? "has outlived its TTL" : nil
    case "CronJob":
      let jobs: [AnyObjectView] = state.all("Job").filter { $0.controllerUID == object.uid }
      let isTidy: Bool = ["Complete": "successful", "Failed": "failed"].allSatisfy { type, limit in
        jobs.count { $0.condition(type) != nil } <= spec[limit + "JobsHistoryLimit"].int ?? 0
      }
      return !isTidy ? "keeps too many Jobs" : status.has("active") ? "lists a Job that has ended" : nil
    case "StorageVersionMigration", "CustomResourceDefinition": return Migrations.difference(of: object, kind)
    case "PodDisruptionBudget":
      let spare: Int = max(0, state.servingPods(of: object) - (spec["minAvailable"].int ?? 0))
      return status["disruptionsAllowed"].int == spare ? nil : "does not allow \(spare) disruptions"
    case "ResourceQuota":
      return status["used"]["pods"].string == String(state.largePodCount) ? nil : "has a wrong count"
    case "ServiceCIDR": return object.finalizers.isEmpty ? "has no finalizer" : nil
    case "ClusterRoleBinding", "PodCertificateRequest": return TrustObjects.difference(of: object, kind, in: state)
    case "HorizontalPodAutoscaler": return Autoscaling.difference(of: object, state)
    case "PersistentVolumeClaim": return ClaimUsageRules.difference(of: object, state)
    case "PersistentVolume": return object.isDiscardable ? "is not reclaimed" : nil
    case "VolumeAttachment":
      let isNeeded: Bool = state.all("PersistentVolumeClaim").contains { claim in
        claim.spec["volumeName"] == spec["source"]["persistentVolumeName"]
          && users(of: claim).contains { $0.isActive && $0.nodeName == spec["nodeName"].string }
      }
      return isNeeded ? nil : "is not needed"
    default: return nil
    }
  }

  private func difference(ofWorkload object: AnyObjectView, _ kind: String) -> String? {
    let (spec, status) = (object.spec, object.status)
    let wanted: Int =
      spec["replicas"].int
      ?? state.all("Node").count { Placement.selects(spec["template"]["spec"], NodeView($0.object)) }
    let sets: [AnyObjectView] = state.all("ReplicaSet").filter { $0.controllerUID == object.uid }
    let pods: [PodView] = ([object] + sets).flatMap { state.activePods(of: $0.uid) }
    if pods.count != wanted { return "has \(pods.count) of \(wanted) pods" }
    let old: [PodView] = pods.filter { !$0.hasTemplate(of: spec) }
    if spec["updateStrategy"]["type"] != "OnDelete", !old.allSatisfy({ StatefulSetRules.isBelowPartition($0, spec) }) {
      return "has pods of an old template"
    }
    if kind == "StatefulSet", old.isEmpty, state.newestSince != nil,
      status["currentRevision"] != status["updateRevision"]
    {
      return "does not report its update as complete"
    }
    if sets.count - 1 > spec["revisionHistoryLimit"].int ?? 0 { return "keeps too many ReplicaSets" }
    var counts: [String: Int] =
      kind == "DaemonSet"
      ? [
        "desiredNumberScheduled": wanted, "currentNumberScheduled": wanted, "numberReady": wanted,
        "numberAvailable": wanted, "numberMisscheduled": 0, "updatedNumberScheduled": wanted - old.count,
      ] : ["replicas": wanted, "readyReplicas": wanted, "availableReplicas": wanted, "unavailableReplicas": 0]
    if kind == "Deployment" || kind == "StatefulSet" { counts["updatedReplicas"] = wanted - old.count }
    counts["observedGeneration"] = Int(object.generation)
    return counts.first { status[$0.key].int ?? 0 != $0.value }.map { "does not report \($0.key)=\($0.value)" }
  }

  /// A local volume is lost with its machine. Objects that need the volume wait for an operator.
  private func isStranded(_ object: AnyObjectView, _ kind: String) -> Bool {
    func isLost(_ object: AnyObjectView) -> Bool {
      object.spec["storageClassName"] == "local"
        && cluster.nodes.contains {
          $0.isLost && object.spec["nodeAffinity"].jsonString.contains("\"\($0.machine.name)\"")
        }
    }
    if kind == "PersistentVolume" { return isLost(object) }
    guard !object.isBeingDeleted, kind == "StatefulSet" || kind == "Pod" && !object.spec.has("nodeName") else {
      return false
    }
    return state.all("PersistentVolume").contains { volume in
      guard isLost(volume), let claim = state.find(uid: volume.spec["claimRef"]["uid"].string) else { return false }
      return claim.namespace == object.namespace && claim.app == object.app
    }
  }

  private func users(of claim: AnyObjectView) -> [PodView] {
    state.pods.filter {
      $0.namespace == claim.namespace && $0.claims.first?.claim == claim.name && !$0.nodeName.isEmpty
    }
  }

  private func difference(of node: NodeView) -> String? {
    if !node.isReady || node.taints.contains(where: { $0["key"].string != Manifest.userTaint }) {
      return "is not usable"
    }
    guard nodes.contains(where: { $0.machine.name == node.name }) else { return "is ready, and its machine is off" }
    if let leak: String = nodes.first(where: { $0.machine.name == node.name }).flatMap(devices.leak) { return leak }
    let sandboxes = nodes.first { $0.machine.name == node.name }?.runtime.pods() ?? []
    let folders: [String] = Disk.names(in: "\(node.name)/kubelet/pods")
    if folders.contains(where: { state.find(uid: $0) == nil }) { return "still has a deleted pod's kubelet folder" }
    if let hidden = sandboxes.first(where: { $0.hasRunningContainers && !folders.contains($0.podUID) }) {
      return "has no kubelet folder for \(hidden.podName)"
    }
    return sandboxes.first { state.find(uid: $0.podUID) == nil }.map { "still has the deleted pod \($0.podName)" }
  }

  private func difference(of pod: PodView) -> String? {
    let runs: Bool = cluster.nodes.contains { $0.runtime.pods(uid: pod.uid).contains(where: \.hasRunningContainers) }
    if pod.isFinished, pod.isTracked { return "is not counted by its Job" }
    if pod.isFinished { return runs ? "has finished, and runs" : nil }
    if runs {
      let isResized: Bool = pod.status["containerStatuses"][0]["resources"] == pod.containers[0]["resources"]
      return !pod.isReady ? "is not ready" : isResized ? nil : "is not resized"
    }
    if pod.nodeName.isEmpty, !Placement(pod: pod).hasNode(in: state) { return nil }
    if pod.nodeName.isEmpty, devices.lacksDevices(pod) { return nil }
    if let name = pod.claims.first?.claim {
      // The pod is excused if its user asked for a claim that it can't get.
      guard let claim = state.find("PersistentVolumeClaim", pod.namespace, named: name), !claim.isBeingDeleted,
        !claim.spec.has("dataSource"), claim.spec["volumeName"] != "static",
        !users(of: claim).contains(where: { $0.isServing && !pod.nodeName.isEmpty && $0.nodeName != pod.nodeName })
      else { return nil }
    }
    return pod.nodeName.isEmpty ? "is not scheduled" : "does not run"
  }

  private func difference(ofService service: AnyObjectView) -> String? {
    let wanted: [String] = state.pods.filter {
      $0.namespace == service.namespace && $0.app == service.app && $0.isServing
    }
    .compactMap { $0.status["podIP"].string }.sorted()
    for node in nodes {
      let port = node.rules.ports.values.first { $0.clusterAddresses == service.spec["clusterIPs"].strings }
      let targets: [String]? = port?.targets.map(\.address).sorted()
      if targets != wanted { return "leads to \(targets ?? []) on \(node.machine.name), not to \(wanted)" }
    }
    return nil
  }
}
