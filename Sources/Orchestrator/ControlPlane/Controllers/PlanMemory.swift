import KubeAPI
import KubeClient
import Synchronization

/// What the last plan of each object handed on. An object that was recreated under the same name starts without.
final class PlanMemory<State: Sendable>: Sendable {
  private let states: Mutex<[ObjectKey: (uid: String, state: State)]> = Mutex([:])

  func recall(_ object: some ObjectView) -> State? {
    states.withLock { $0[ObjectKey(object.object)] }.flatMap { $0.uid == object.uid ? $0.state : nil }
  }

  func keep(_ state: State?, for object: some ObjectView) {
    states.withLock { $0[ObjectKey(object.object)] = state.map { (object.uid, $0) } }
  }

  func forget(_ key: ObjectKey) { states.withLock { $0[key] = nil } }
}
