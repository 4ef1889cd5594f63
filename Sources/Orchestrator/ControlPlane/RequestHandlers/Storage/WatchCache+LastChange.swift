import Primitives
import Synchronization

/// Lets code that derives state from a resource's objects recompute it only when the revision of their last change
/// differs.
extension WatchCache {
  /// The revision of a resource's last change, kept current for callers that check it on every request. Reading it
  /// takes no lock.
  final class LastChange: Sendable {
    private let value = Atomic<Int64>(0)

    /// Zero until the cache is filled.
    var revision: Revision { Revision(value.load(ordering: .acquiring)) }

    /// For the cache, under its lock.
    func note(_ revision: Revision) { value.store(revision.rawValue, ordering: .releasing) }
  }

  /// When an object of a resource changed last, as far as is known.
  package func lastChange(below prefix: String) -> Revision { state.withLock { $0.lastChange(below: prefix) } }

  /// Lets a caller update state derived from a resource's objects incrementally, in time proportional to the changes.
  ///
  /// - Parameter last: the newest event seen by the previous call; this call updates it.
  /// - Returns: the events since then; or all objects, if that event is no longer kept or the cache was filled again.
  func changes(below prefix: String, after last: inout Event?) -> (events: [Event], all: [StoredObject]?) {
    state.withLock { state in
      let events: [Event] = state.resources[prefix]?.events ?? []
      defer { last = events.last }
      // By identity, since a restored store uses revisions again.
      guard let known = last, case let newer = events.suffix(after: known.revision),
        events[..<newer.startIndex].last?.object === known.object
      else { return ([], state.resources[prefix]?.objects ?? []) }
      return (Array(newer), nil)
    }
  }

  /// Follows a resource's last change from now on.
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
