import HostEnvironment
import KubeSchema
import Primitives
import Synchronization

/// Without an age limit, the heartbeats of an idle cluster would fill the events' memory, and deleted kinds would stay.
extension WatchCache {
  /// Runs until cancelled.
  func expireEvents() async {
    var past: Revision = revision
    while (try? await Task.pause(for: Limits.eventLifetime)) != nil {
      expireEvents(upTo: exchange(&past, with: revision))
    }
  }

  func expireEvents(upTo revision: Revision) {
    let served: Set<String> = Set(layout().prefixes)
    var ended: [Watcher] = []
    state.withLock { state in
      for prefix in Array(state.resources.keys) {
        state.resources[prefix]?.expireEvents(upTo: revision, ended: &ended)
        guard !served.contains(prefix), let resource: CachedResource = state.resources[prefix],
          resource.objects.isEmpty,
          resource.buckets.isEmpty, state.lastChange(below: prefix) <= revision
        else { continue }
        // The kind may be defined again, and a watch must not skip its forgotten events.
        state.beginning = max(state.beginning, state.lastChange(below: prefix))
        state.resources[prefix] = nil
      }
    }
    for watcher in ended { watcher.end() }
  }
}
