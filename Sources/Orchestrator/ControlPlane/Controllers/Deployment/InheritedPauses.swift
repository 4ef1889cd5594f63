import KubeAPI
import KubeClient

/// Remembers the paused Deployments that an earlier release has left in the middle of a rollout.
///
/// A paused Deployment fills its surge, and retires its old pods once all new ones are available. Earlier releases did
/// neither, and an upgrade must move no pod, so such a Deployment keeps its sizes until its next edit. This controller
/// scales before it writes the status, so steps that are due although the status is current mark an earlier release.
final class InheritedPauses: Sendable {
  private struct FirstLook {
    let generation: Int64
    let wasInherited: Bool
  }

  private let looks: PlanMemory<FirstLook> = PlanMemory()

  func contains(_ rollout: Rollout) -> Bool {
    let deployment: DeploymentView = rollout.deployment
    guard deployment.isPaused else { return false }
    if let look: FirstLook = looks.recall(deployment) {
      return look.wasInherited && look.generation == deployment.generation
    }
    let status: Value = deployment.object["status"]
    let isCurrent: Bool =
      status["observedGeneration"].integer == deployment.generation
      && Rollout.sum(rollout.all, "availableReplicas") <= status["availableReplicas"].integer ?? 0
    let isInherited: Bool = isCurrent && rollout.isPausedMidway && !rollout.scaleAll().isEmpty
    looks.keep(FirstLook(generation: deployment.generation, wasInherited: isInherited), for: deployment)
    return isInherited
  }

  func forget(_ key: ObjectKey) { looks.forget(key) }
}
