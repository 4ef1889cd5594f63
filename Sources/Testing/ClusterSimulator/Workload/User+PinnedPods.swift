import KubeAPI
import KubeClient

/// Pods that bypass the scheduler and compete for a node's disk, which holds two. No other pod requests it.
enum PinnedPods {
  static let ordinary: String = "tenant"
  /// There is one in each of the two namespaces, so all of them fit once the others have made room.
  static let critical: String = "vital"

  static func check(_ past: Past) {
    let (pod, story): (PodView, Story) = (PodView(past.write.object.object), past.story)
    let reason: String = pod.status["reason"].string ?? ""
    story.check(reason != "Preempting" || pod.app == ordinary, .reasons, pod, "was preempted by its node in vain")
    guard [ordinary, critical].contains(pod.app) else { return }
    let lacksRoom: Bool = reason.hasPrefix("OutOf") || reason == "UnexpectedAdmissionError"
    story.check(pod.app == ordinary || !lacksRoom, .workloadRules, pod, "is critical, and got no room")
    // A critical pod stops waiting for a victim whose end can't be reported.
    guard past.isExact, !story.troubledMachines.contains(pod.nodeName) else { return }
    let running: Int = past.state.pods.count {
      [ordinary, critical].contains($0.app) && $0.nodeName == pod.nodeName && $0.phase == .running
    }
    story.check(running <= 2, .exactCounts, pod, "runs on a node without room for it")
  }
}

extension User {
  func pinPods() async throws {
    guard let node: String = state.all("Node").map(\.name).min() else { return }
    for name in ["tenant-a", "tenant-b", "tenant-c", PinnedPods.critical] where !oneIn(4) {
      var pod: Value = Manifest.object(name, Manifest.podSpec())
      pod["spec"]["nodeName"] = Value(node)
      pod["spec"]["containers"][0]["resources"]["requests"]["ephemeral-storage"] = "40Gi"
      if name == PinnedPods.critical {
        pod["spec"]["priorityClassName"] = "system-node-critical"
      } else {
        pod["metadata"]["labels"]["app"] = Value(PinnedPods.ordinary)
      }
      try await toggle(.pods, pod)
    }
  }
}
