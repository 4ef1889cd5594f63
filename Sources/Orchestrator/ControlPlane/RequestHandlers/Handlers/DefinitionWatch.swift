import KubeAPI
import KubeSchema
import Primitives
import Synchronization

/// Ties a watch of custom resources to the CustomResourceDefinition with which it began.
///
/// A watch prunes, defaults and converts by that definition, so it must end when the definition changes. The client's
/// copies are outdated too, although no object was written. So its next watch gets 410, and it lists again.
final class DefinitionWatch: Sendable {
  private struct State {
    /// The definition is unchanged up to this revision; nil before the first look.
    var checked: Revision?
    var end: Revision?
  }

  private let cache: WatchCache
  private let versions: CustomVersions
  private let key: String
  private let state: Mutex<State> = Mutex(State())

  /// Nil for a built-in resource.
  init?(of resource: ResourceDefinition, in cache: WatchCache) {
    guard let versions: CustomVersions = resource.storage.versions else { return nil }
    self.cache = cache
    self.versions = versions
    key = SchemeSource.definitions + versions.definitionName
  }

  /// Whether a client that has seen a revision got its objects by another definition, or may have.
  func hasChanged(since revision: Revision) -> Bool {
    guard let current: StoredObject = cache.get(key: key, prefix: SchemeSource.definitions),
      current.revision > revision
    else { return false }
    guard let events: [WatchCache.Event] = cache.events(below: SchemeSource.definitions, after: revision) else {
      return true
    }
    return events.contains { $0.object.key == key && $0.previous.map(isSame) == false }
  }

  /// The first revision that the watch must not send; nil while the definition is unchanged.
  var end: Revision? {
    state.withLock { state -> Revision? in
      if state.end != nil { return state.end }
      // The revision is read first, so that a change that comes meanwhile is looked at again.
      let now: Revision = cache.revision
      if let checked: Revision = state.checked,
        let events: [WatchCache.Event] = cache.events(below: SchemeSource.definitions, after: checked)
      {
        state.end = events.first { $0.object.key == key && ($0.isDeletion || !isSame($0.object)) }?.revision
      } else if cache.get(key: key, prefix: SchemeSource.definitions).map(isSame) != true {
        state.end = .zero
      }
      state.checked = now
      return state.end
    }
  }

  /// Ends a watcher when the definition changes, even if no object does. It runs until then, or until it is cancelled.
  func follow(ending watcher: Watcher) async {
    let bucket: WatchCache.Bucket = .name(namespace: "", name: versions.definitionName)
    for await _ in cache.changes(of: [(SchemeSource.definitions, bucket)]) where end != nil { return watcher.end() }
  }

  private func isSame(_ definition: StoredObject) -> Bool {
    // Comparing the revision saves parsing a definition, which can have a megabyte.
    String(definition.revision.rawValue) == versions.definitionRevision || versions.isDescribed(by: definition.value)
  }
}
