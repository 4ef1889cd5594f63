import KubeAPI
import KubeClient

/// Remembers the DaemonSets whose rollout was over before this process first saw them.
///
/// An update deletes the old pods on nodes that take no new ones. Earlier releases left those pods running, and an
/// upgrade must stop no pod, so they stay until the spec changes again.
final class FinishedRollouts: Sendable {
  private struct FirstLook {
    let generation: Int64
    let wasFinished: Bool
  }

  private let looks: PlanMemory<FirstLook> = PlanMemory()

  func contains(_ set: AnyObjectView) -> Bool {
    if let look: FirstLook = looks.recall(set) { return look.wasFinished && look.generation == set.generation }
    let status: Value = set.object["status"]
    let isFinished: Bool =
      status["observedGeneration"].integer == set.generation
      && (status["updatedNumberScheduled"].integer ?? 0) >= (status["desiredNumberScheduled"].integer ?? 0)
    looks.keep(FirstLook(generation: set.generation, wasFinished: isFinished), for: set)
    return isFinished
  }

  func forget(_ key: ObjectKey) { looks.forget(key) }
}
