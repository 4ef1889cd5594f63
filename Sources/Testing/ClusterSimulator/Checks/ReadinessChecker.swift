import Containers
import KubeAPI
import SimulatedMachines

/// A container isn't reported ready before its postStart hook has succeeded, nor for long after its death.
struct ReadinessChecker {
  /// Enough for the runtime's calls that the kubelet may be in, and less than a slow pull.
  private static let reportDelay: Duration = .seconds(10)

  let cluster: Cluster

  func check(_ write: Write) {
    let pod: PodView = PodView(write.new)
    guard write.kind == "Pod", let node = cluster.nodes.first(where: { $0.machine.name == pod.nodeName }) else {
      return
    }
    for container in pod.containers where container["lifecycle"].has("postStart") {
      guard let id: ContainerID = Self.readyContainers(of: pod)[container["name"].string ?? ""] else { continue }
      cluster.story.check(
        node.runtime.passedHooks.contains(id), .workloadRules, pod, "is ready, but its postStart hook hasn't succeeded")
    }
  }

  func check(exitOf id: ContainerID, in sandbox: SandboxStatus, on node: SimulatedNode) {
    world.after(Self.reportDelay) { [story = cluster.story, state = cluster.state] in
      guard story.firstDelay == nil, !story.troubledMachines.contains(node.machine.name),
        let pod: AnyObjectView = state.find(uid: sandbox.podUID)
      else { return }
      story.check(
        !Self.readyContainers(of: pod).values.contains(id), .workloadRules, pod, "reports a dead container as ready")
    }
  }

  private static func readyContainers(of pod: some ObjectView) -> [String: ContainerID] {
    var ready: [String: ContainerID] = [:]
    for status in pod.status["containerStatuses"].elements where status["ready"] == true {
      let id: Substring = status["containerID"].string?.split(separator: "/").last ?? ""
      ready[status["name"].string ?? ""] = ContainerID(rawValue: String(id))
    }
    return ready
  }
}
