import Primitives
import Synchronization

/// Whoever computes something of a resource's objects does it anew when their last change is another than before.
extension WatchCache {
  /// The revision of a resource's last change, kept current for those who ask with every request. It takes no lock.
  final class LastChange: Sendable {
    private let value = Atomic<Int64>(0)

    /// Zero until the cache is filled.
    var revision: Revision { Revision(value.load(ordering: .acquiring)) }

    /// For the cache, under its lock.
    func note(_ revision: Revision) { value.store(revision.rawValue, ordering: .releasing) }
  }

  /// When an object of a resource changed last, as far as is known.
  func lastChange(below prefix: String) -> Revision { state.withLock { $0.lastChange(below: prefix) } }

  /// The same from now on.
  func followChanges(below prefix: String) -> LastChange {
    state.withLock { state in
      let change = state.followed[prefix] ?? LastChange()
      change.note(state.lastChange(below: prefix))
      state.followed[prefix] = change
      return change
    }
  }
}

extension WatchCache.State {
  func lastChange(below prefix: String) -> Revision {
    resources[prefix].map { $0.events.last?.revision ?? $0.oldest } ?? beginning
  }
}
