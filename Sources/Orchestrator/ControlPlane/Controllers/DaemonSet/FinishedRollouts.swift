import KubeAPI
import KubeClient
import Synchronization

/// Remembers the DaemonSets whose rollout was over before this process first saw them.
///
/// An update deletes the old pods on nodes that take no new ones. Earlier releases left those pods running, and an
/// upgrade must stop no pod, so they stay until the spec changes again.
final class FinishedRollouts: Sendable {
  private struct FirstLook {
    let uid: String
    let generation: Int64
    let wasFinished: Bool
  }

  private let looks: Mutex<[ObjectKey: FirstLook]> = Mutex([:])

  func contains(_ set: AnyObjectView) -> Bool {
    let (key, status): (ObjectKey, Value) = (ObjectKey(set.object), set.object["status"])
    let isFinished: Bool =
      status["observedGeneration"].integer == set.generation
      && (status["updatedNumberScheduled"].integer ?? 0) >= (status["desiredNumberScheduled"].integer ?? 0)
    return looks.withLock { looks in
      if let look = looks[key], look.uid == set.uid { return look.wasFinished && look.generation == set.generation }
      looks[key] = FirstLook(uid: set.uid, generation: set.generation, wasFinished: isFinished)
      return isFinished
    }
  }

  func forget(_ key: ObjectKey) { looks.withLock { $0[key] = nil } }
}
