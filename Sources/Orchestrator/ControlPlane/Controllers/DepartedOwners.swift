import KubeClient
import Synchronization

/// Deleted objects that others name as their owners, with their types: a custom kind may be gone before these others
/// are judged.
final class DepartedOwners: Sendable {
  private struct State {
    var types: [String: ResourceType] = [:]
    var order: [String] = []
    /// Owners that the API server said are gone. A uid never comes back, so one question serves all dependents.
    var absent: Set<[String]> = []
  }

  /// The oldest are forgotten beyond this.
  private static let capacity = 10_000
  private let state = Mutex(State())

  func note(_ uid: String, _ type: ResourceType) {
    state.withLock { state in
      guard state.types.updateValue(type, forKey: uid) == nil else { return }
      state.order.append(uid)
      if state.order.count > Self.capacity { state.types[state.order.removeFirst()] = nil }
    }
  }

  /// - Parameter identity: all that names the owner. A reference with a wrong name says nothing of the right one.
  func noteAbsent(_ identity: [String]) {
    state.withLock { state in
      if state.absent.count >= Self.capacity { state.absent = [] }
      state.absent.insert(identity)
    }
  }

  func isAbsent(_ identity: [String]) -> Bool { state.withLock { $0.absent.contains(identity) } }

  func resourceType(of uid: String) -> ResourceType? { state.withLock { $0.types[uid] } }
}
