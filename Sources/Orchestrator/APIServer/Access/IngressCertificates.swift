import IngressRules
import Primitives
import Synchronization

/// Knows which Secrets the Ingresses of our classes name. Nodes may read these.
///
/// Each question first takes in the cache's events since the last one. So an answer is as new as the cache, and costs
/// the same for any number of Ingresses.
final class IngressCertificates: Sendable {
  private struct Index {
    /// The cache's own, when the index was brought up to date; nil before.
    var position: (beginning: Revision, revision: Revision)?
    /// By `namespace/name` of a Secret and by class name, how often Ingresses name it. No count is zero.
    var uses: [String: [String?: Int]] = [:]

    mutating func count(_ object: StoredObject, by step: Int) {
      let ingress = IngressView(object.value)
      for (name, _) in ingress.certificates {
        let key = "\(object.namespace)/\(name)"
        let count = (uses[key]?[ingress.className] ?? 0) + step
        uses[key, default: [:]][ingress.className] = count > 0 ? count : nil
        if uses[key]?.isEmpty == true { uses[key] = nil }
      }
    }
  }

  private static let prefix: String = "/registry/ingress/"

  private let cache: WatchCache
  /// Taken before the cache's lock, never under it.
  private let index: Mutex<Index> = Mutex(Index())

  init(_ cache: WatchCache) { self.cache = cache }

  func isNamed(_ name: String, in namespace: String) -> Bool {
    let uses = index.withLock { index in
      update(&index)
      return index.uses["\(namespace)/\(name)"]
    }
    guard let uses else { return false }
    let classes = IngressClasses(cache.values(prefix: "/registry/ingressclasses/"))
    return uses.keys.contains { classes.serves(className: $0) }
  }

  private func update(_ index: inout Index) {
    let known = index.position
    let (position, events, all) = cache.state.withLock {
      state -> ((Revision, Revision), [WatchCache.Event], [StoredObject]?) in
      let (position, resource) = ((state.beginning, state.revision), state.resources[Self.prefix])
      // The cache was filled again, or has dropped events that the index lacks.
      guard let known, known.beginning == state.beginning, known.revision <= state.revision,
        known.revision >= resource?.oldest ?? state.beginning
      else { return (position, [], resource?.objects ?? []) }
      return (position, Array(resource?.events.suffix(after: known.revision) ?? []), nil)
    }
    index.position = position
    if let all {
      index.uses = [:]
      for object in all { index.count(object, by: 1) }
    }
    for event in events {
      if let previous = event.previous { index.count(previous, by: -1) }
      if !event.isDeletion { index.count(event.object, by: 1) }
    }
  }
}
