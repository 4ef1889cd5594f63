import KubeAPI
import Primitives
import Synchronization

/// How clients watch the cache.
extension WatchCache {
  package enum WatchStart: Sendable {
    /// Only what comes after this revision, which the cache need not have reached.
    case after(Revision)
    /// First every object that there is, as ADDED; then what comes.
    case now
  }

  /// Begins a watch.
  ///
  /// - Parameters:
  ///   - keepsPrevious: modifications come as `Watcher.Notice.change`.
  ///   - matches: the selectors, over what `StoredObject` keeps for them.
  /// - Returns: nil where the start lies before what is kept: the client must list again.
  package func watch(
    prefix: String, bucket: Bucket, from start: WatchStart, keepsPrevious: Bool = false,
    matches: @escaping @Sendable (StoredObject) -> Bool
  ) -> Watcher? {
    let first: Revision = if case .after(let revision) = start { revision } else { .zero }
    let watcher = Watcher(bucket: bucket, start: first, keepsPrevious: keepsPrevious, matches: matches)
    return state.withLock { state in
      switch start {
      case .now:
        for object in state.resources[prefix]?.objects(on: bucket.node) ?? []
        where bucket.contains(object) && matches(object) {
          watcher.enqueueInitial(object)
        }
        watcher.endInitial(at: state.revision)
      case .after(let revision):
        guard state.isReady, revision >= state.resources[prefix]?.oldest ?? state.beginning else {
          return nil
        }
        // Events are in the order of their revisions.
        for event in (state.resources[prefix]?.events ?? []).suffix(after: revision)
        where bucket.contains(event.object) || event.previous.map(bucket.contains) == true {
          watcher.replay(event)
        }
      }
      // In place: a copy would cost as much as there are watchers.
      let beginning = state.beginning
      state.resources[prefix, default: CachedResource(oldest: beginning)]
        .buckets[bucket, default: [:]][watcher.id] = watcher
      return watcher
    }
  }

  /// A resource's changes behind a revision; nil where some are no longer kept.
  func events(below prefix: String, after revision: Revision) -> [Event]? {
    state.withLock { state in
      guard revision >= state.resources[prefix]?.oldest ?? state.beginning else { return nil }
      return Array((state.resources[prefix]?.events ?? []).suffix(after: revision))
    }
  }

  package func stop(_ watcher: Watcher, prefix: String) {
    state.withLock { state in
      state.resources[prefix]?.buckets[watcher.bucket]?[watcher.id] = nil
      if state.resources[prefix]?.buckets[watcher.bucket]?.isEmpty == true {
        state.resources[prefix]?.buckets[watcher.bucket] = nil
      }
    }
    watcher.end()
  }

  /// Queues a bookmark behind everything up to the cache's revision.
  func bookmark(_ watcher: Watcher) {
    // Under the lock, so that no event with a smaller revision can follow.
    state.withLock { watcher.enqueueBookmark(at: $0.revision) }
  }
}

extension WatchCache.Bucket {
  var node: String? {
    if case .node(let node) = self { node } else { nil }
  }

  func contains(_ object: StoredObject) -> Bool {
    switch self {
    case .everything: true
    case .namespace(let namespace): object.namespace == namespace
    case .name(let namespace, let name): object.namespace == namespace && object.name == name
    case .node(let node): object.nodeName == node
    }
  }
}
