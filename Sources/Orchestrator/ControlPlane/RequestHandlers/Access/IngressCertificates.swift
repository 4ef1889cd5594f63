import IngressRules
import Primitives
import Synchronization

/// Knows which Secrets the Ingresses of our classes name. Nodes may read their certificates and password hashes.
///
/// Each query first applies the watch cache's events since the previous query. So a result is as fresh as the cache,
/// and costs the same for any number of Ingresses.
final class IngressCertificates: Sendable {
  private struct Index {
    /// The watch cache's position at the last update of the index; nil before the first update.
    var position: (beginning: Revision, revision: Revision)?
    /// The number of references from Ingresses, by the Secret's `key` and then by class name. No count is zero.
    var uses: [String: [String?: Int]] = [:]

    mutating func count(_ object: StoredObject, by step: Int) {
      let ingress = IngressView(object.value)
      var keys = ingress.certificates.map { IngressCertificates.key($0.secret, in: object.namespace) }
      if let secret = NginxAnnotations(ingress).passwords {
        keys.append(IngressCertificates.key(secret.name, in: object.namespace, isMap: secret.isMap))
      }
      for key in keys {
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

  /// Whether a Secret is named for TLS.
  func isNamed(_ name: String, in namespace: String) -> Bool { isUsed(Self.key(name, in: namespace)) }

  /// The forms in which a Secret is named for basic authentication.
  func passwordUses(_ name: String, in namespace: String) -> [PasswordSecret] {
    [false, true].filter { isUsed(Self.key(name, in: namespace, isMap: $0)) }.map {
      PasswordSecret(name: name, isMap: $0)
    }
  }

  /// - Parameter isMap: nil for TLS.
  private static func key(_ name: String, in namespace: String, isMap: Bool? = nil) -> String {
    "\(isMap.map { $0 ? "map" : "file" } ?? "tls")/\(namespace)/\(name)"
  }

  private func isUsed(_ key: String) -> Bool {
    let uses = index.withLock { index in
      update(&index)
      return index.uses[key]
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
