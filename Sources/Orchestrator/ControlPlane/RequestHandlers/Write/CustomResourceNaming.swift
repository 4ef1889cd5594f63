import EtcdTransport
import KubeAPI
import KubeKinds
import KubeSchema
import Primitives

/// Accepts the names of a CustomResourceDefinition that no other definition of its group has.
///
/// Kubernetes does this later, in its naming controller. Here it is part of the write, so the kind is served at once.
package final class CustomResourceNaming: Sendable {
  /// A decision about names, made before the validating webhooks saw the definition.
  struct Decision {
    /// The definition's status before the decision.
    fileprivate let status: Value
    /// The decision saw every definition up to this revision.
    fileprivate let revision: Revision
  }

  private let cache: WatchCache
  private let now: @Sendable () -> Timestamp
  private let mutex = KeyedMutex()

  init(cache: WatchCache, now: @escaping @Sendable () -> Timestamp) {
    self.cache = cache
    self.now = now
  }

  /// Whether a write decides names. A status write does, too: replacing the conditions must not remove a kind.
  static func concerns(_ resource: ResourceDefinition, subresource: String) -> Bool {
    resource.kind.kind == "CustomResourceDefinition" && resource.kind.group == "apiextensions.k8s.io"
      && (subresource.isEmpty || subresource == "status")
      && resource.storageKeyPrefix() == SchemeSource.definitions
  }

  /// Writes the accepted names into the status, after checking them against the other definitions in the cache.
  func decide(_ definition: inout Value) -> Decision {
    let decision = Decision(status: definition["status"], revision: cache.revision)
    let others = definitions(besides: CustomResourceDefinitionView(definition)).map(\.value)
    CustomResourceDefinitionStrategy.acceptNames(of: &definition, besides: others, now: now())
    CustomResourceDefinitionStrategy.noteApproval(of: &definition, now: now())
    CustomResourceDefinitionStrategy.noteStructure(of: &definition, now: now())
    return decision
  }

  /// Serializes this server's writes of definitions. With two concurrent writes, `confirm` would make one fail.
  func lock() async { await mutex.lock("") }

  func unlock() { mutex.unlock("") }

  /// Decides again if another definition was written since. The caller holds the lock.
  ///
  /// - Returns: the condition that fails the write if another API server writes a definition meanwhile.
  func confirm(_ decision: Decision, of definition: inout Value) -> StoreSwap.Companion {
    var decision = decision
    if cache.lastChange(below: SchemeSource.definitions) > decision.revision {
      definition["status"] = decision.status
      decision = decide(&definition)
    }
    return .unwritten(prefix: Array(SchemeSource.definitions.utf8), since: decision.revision)
  }

  /// The other definitions of a group.
  package func definitions(
    besides definition: CustomResourceDefinitionView
  ) -> [(object: StoredObject, value: Value)] {
    cache.list(prefix: SchemeSource.definitions, namespace: nil).objects
      // Filter by name first, because parsing a definition is slow.
      .filter { $0.name != definition.name && $0.name.hasSuffix(".\(definition.group)") }
      .map { (object: $0, value: $0.value) }
      .filter { CustomResourceDefinitionView($0.value).group == definition.group }
  }
}
