import KubeAPI
import KubeClient
import Primitives

/// Finds the dependents of an owner that is being deleted, where the garbage collector's caches may lack some.
struct DependentSearch: Sendable {
  typealias Dependent = (type: ResourceType, object: AnyObjectView)

  let owner: AnyObjectView
  let kinds: WatchedKinds
  let context: ControllerContext

  /// Every dependent that existed when the owner was deleted. A cache answers for its kind only if it has reached that
  /// revision; otherwise the API server does.
  ///
  /// - Throws: if a kind can't be listed. Its objects may be dependents.
  func all() async throws -> [Dependent] {
    let custom: [ResourceType] = try await context.currentDefinitions().map { ResourceType($0) }
    let (caches, deletion) = (kinds.informers, Int64(owner.resourceVersion) ?? .max)
    var found: [Dependent] = []
    for type in kinds.builtIn.map(\.type) + custom {
      if let cache = caches.first(where: { $0.type == type }), cache.revision >= deletion {
        found += cache.list(index: GarbageCollector.byOwner, owner.uid).map { (type, AnyObjectView($0)) }
      } else {
        found += try await list(type)
      }
    }
    // An aggregated server counts its own revisions. A kind that it has never let us list is not collected either.
    for cache in kinds.ofAggregatedServers where cache.isSynced { found += try await list(cache.type) }
    return found
  }

  /// The dependents among the kinds whose caches aren't filled yet.
  func uncached() async throws -> [Dependent] {
    var found: [Dependent] = []
    for cache in kinds.stored where !cache.isSynced { found += try await list(cache.type) }
    return found
  }

  private func list(_ type: ResourceType) async throws -> [Dependent] {
    // An owner in a namespace has no dependents outside it.
    guard type.isNamespaced || owner.namespace.isEmpty else { return [] }
    do {
      let found: [AnyObjectView] = try await context.client.listDependents(
        of: owner.uid, type, namespace: owner.namespace.isEmpty ? nil : owner.namespace)
      // Dependents whose conversion webhook is down can be neither deleted nor released, which the event below
      // explains.
      if !found.isEmpty, !kinds.builtIn.contains(where: { $0.type == type }) {
        _ = try await context.client.listMetadata(type, namespace: owner.namespace.isEmpty ? nil : owner.namespace) {
          _ in false
        }
      }
      return found.map { (type, $0) }
    } catch let error as StatusError {
      // The server doesn't have this kind.
      if error.code == 404 { return [] }
      context.events.record(
        owner.object, .warning, reason: "DependentsUnknown",
        message: "The deletion waits until \(type.plural) can be listed: \(error.message)")
      throw error
    }
  }
}
