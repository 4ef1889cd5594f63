import KubeClient
import Synchronization

/// Deleted objects that dependents still name as owners, with their resource types. The types are kept because a
/// CustomResourceDefinition may be deleted before the garbage collector processes the dependents.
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

  /// - Parameter identity: all fields that identify the owner. A failed lookup under a wrong name proves nothing about
  ///   a reference with the right name.
  func noteAbsent(_ identity: [String]) {
    state.withLock { state in
      if state.absent.count >= Self.capacity { state.absent = [] }
      state.absent.insert(identity)
    }
  }

  func isAbsent(_ identity: [String]) -> Bool { state.withLock { $0.absent.contains(identity) } }

  func resourceType(of uid: String) -> ResourceType? { state.withLock { $0.types[uid] } }
}
