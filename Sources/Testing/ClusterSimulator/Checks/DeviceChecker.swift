import Containers
import KubeAPI

/// No device is given twice, and none leaks.
struct DeviceChecker {
  static let resource: String = "example.com/gpu"

  let cluster: Cluster

  private var state: ClusterState { cluster.state }
  private var allocated: [DeviceID] { state.all("ResourceClaim").flatMap { ResourceClaimView($0.object).heldDevices } }

  private func claims(of pod: PodView) -> [ResourceClaimView?] {
    pod.resourceClaimNames.map {
      state.find("ResourceClaim", pod.namespace, named: $0).map { ResourceClaimView($0.object) }
    }
  }

  // MARK: At most one

  func check(_ write: Write) {
    guard write.kind == "ResourceClaim" else { return }
    let devices: [DeviceID] = allocated
    cluster.story.check(Set(devices).count == devices.count, .atMostOne, write.object, "got a device of another claim")
    checkRunningPods()
  }

  /// Checks the running pods' devices. A check of claims alone would miss a claim deallocated under a running pod.
  func checkRunningPods() {
    for node in cluster.nodes {
      for sandbox in node.runtime.runningPods {
        guard let write: Write = state.history(of: sandbox.podUID).last else { continue }
        let pod: PodView = PodView(write.object.object)
        let usable: Int = claims(of: pod).compactMap { $0 }.count {
          $0.isReserved(for: pod) && node.preparedClaims.contains($0.uid)
            && $0.heldDevices.allSatisfy { [pod.nodeName, "network"].contains($0.pool) }
        }
        let wanted: Int = pod.resourceClaims.count + Int(pod.requests[Self.resource].value)
        cluster.story.check(usable == wanted, .atMostOne, pod, "runs without a reserved and prepared device")
      }
    }
  }

  // MARK: At rest

  func leak(in claim: ResourceClaimView) -> String? {
    let consumers: [PodView?] = claim.reservedFor.map { state.find(uid: $0["uid"].string).map { PodView($0.object) } }
    if claim.isAllocated, consumers.isEmpty { return "is allocated for nobody" }
    return consumers.allSatisfy { $0?.isServing == true } ? nil : "is reserved for a pod that doesn't run"
  }

  func leak(on node: SimulatedNode) -> String? {
    let used: [String] = state.pods.filter { $0.nodeName == node.machine.name && $0.isActive }.flatMap(claims)
      .compactMap { $0?.uid }
    return node.preparedClaims.isSubset(of: used) ? nil : "has prepared a claim that no pod uses"
  }

  /// Whether a pod without a node has a reason to wait. If not, the scheduler has lost a device or the pod.
  func lacksDevices(_ pod: PodView) -> Bool {
    var (needed, nodes): (Int, [String]) = (Int(pod.requests[Self.resource].value), state.all("Node").map(\.name))
    for entry in pod.resourceClaims {
      guard let found: AnyObjectView = state.find("ResourceClaim", pod.namespace, named: entry.claimName ?? ""),
        !found.isBeingDeleted
      else {
        return entry.templateName.flatMap { state.find("ResourceClaimTemplate", pod.namespace, named: $0) } == nil
      }
      let claim: ResourceClaimView = ResourceClaimView(found.object)
      if !claim.isAllocated { needed += claim.requests[0]["exactly"]["count"].int ?? 1 }
      for device in claim.heldDevices where device.pool != "network" { nodes = nodes.filter { $0 == device.pool } }
    }
    let free: Set<String> = Set(state.all("ResourceSlice").map(\.name)).subtracting(allocated.map(\.pool))
      .subtracting(DeviceTaintRules(state: state).taintedPools)
    return nodes.allSatisfy { free.intersection([$0, "network"]).count < needed }
  }
}
