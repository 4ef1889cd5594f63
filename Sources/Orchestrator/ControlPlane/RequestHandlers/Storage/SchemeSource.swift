import KubeAPI
import KubeKinds
import KubeSchema
import Primitives
import Synchronization

/// The kinds that are served at this moment: the built-in ones and those that definitions in the cache describe.
///
/// The scheme is made anew when a definition has changed, of what was made of the others before; asking for it costs a
/// comparison.
package final class SchemeSource: Sendable {
  private struct State {
    var source: (cache: WatchCache, change: WatchCache.LastChange)?
    /// The definitions' last change that the scheme knows; nil after the served version has risen.
    var version: Revision? = .zero
    var served: KubernetesVersion = .oldest
    var scheme = Scheme.builtIn(at: .oldest)
    /// What was made of each definition, by its key, while that stays as it is.
    var custom: [String: Custom] = [:]
  }

  private struct Custom {
    var revision: Revision
    var resources: [ResourceDefinition]
  }

  package static let definitions = "/registry/apiextensions.k8s.io/customresourcedefinitions/"

  private let state = Mutex(State())

  package init() {}

  /// Begins to follow a cache, which needs the scheme itself.
  package func follow(_ cache: WatchCache) {
    let change = cache.followChanges(below: Self.definitions)
    state.withLock { $0.source = (cache, change) }
  }

  var servedVersion: KubernetesVersion { state.withLock { $0.served } }

  func raise(to served: KubernetesVersion) {
    state.withLock { if served > $0.served { ($0.served, $0.version, $0.custom) = (served, nil, [:]) } }
  }

  package var current: Scheme {
    state.withLock { state in
      guard let (cache, change) = state.source else { return state.scheme }
      let version = change.revision
      if version == state.version { return state.scheme }
      var scheme = Scheme.builtIn(at: state.served)
      var custom: [String: Custom] = [:]
      var changed: [ResourceDefinition] = []
      for definition in cache.list(prefix: Self.definitions, namespace: nil).objects {
        if let known = state.custom[definition.key], known.revision == definition.revision {
          custom[definition.key] = known
          continue
        }
        // A definition can't replace a built-in resource.
        let resources = CustomResource.resources(of: definition.value)
          .filter { scheme.resource($0.groupResource) == nil }
        custom[definition.key] = Custom(revision: definition.revision, resources: resources)
        changed += resources
      }
      for resource in CustomResource.inDiscoveryOrder(custom.values.map(\.resources)) { scheme.register(resource) }
      scheme.revision = state.scheme.revision + 1
      (state.version, state.scheme, state.custom) = (version, scheme, custom)
      // Objects may have come before what their selectable fields are.
      for resource in changed where !resource.selectableFields.isEmpty {
        let prefix = resource.storageKeyPrefix()
        cache.reindex(prefix) { scheme.storage.fields(of: $0, prefix: prefix) }
      }
      return scheme
    }
  }
}
