import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema

/// Finds the owners to look at when an object changes: the scaffolding that controllers share.
extension ControllerContext {
  /// Hands over the owner's key whenever an object that it controls, or did until then, changes.
  ///
  /// An object without controller may have found its parent: then every owner of its namespace whose selector
  /// matches is handed over.
  ///
  /// - Parameters:
  ///   - selector: an owner's selector; nil where orphans are never adopted.
  ///   - enqueue: called for each owner; owners are named by controller references of `owners`' kind.
  func follow(
    _ owned: Informer, for owners: Informer, selector: (@Sendable (Value) -> LabelSelector)? = nil,
    _ enqueue: @escaping @Sendable (ObjectKey) -> Void
  ) {
    let kind = owners.type.kind.kind
    if let selector { owners.indexSelectors(selector) }
    owned.addHandler { change in
      let object = AnyObjectView(change.object)
      // Who has let go of an object may want another in its place.
      if case .updated(let old, _) = change, let former = AnyObjectView(old).controller,
        former.kind == kind, former.uid != object.controller?.uid
      {
        enqueue(ObjectKey(namespace: object.namespace, name: former.name))
      }
      if let owner = object.controller {
        if owner.kind == kind {
          enqueue(ObjectKey(namespace: object.namespace, name: owner.name))
        }
        return
      }
      if selector == nil { return }
      for owner in owners.unordered(selecting: change.object) { enqueue(ObjectKey(owner)) }
    }
  }

  /// The pods of a namespace that a selector matches, in order of their names.
  func pods(in namespace: String, matching selector: LabelSelector) -> [PodView] {
    informer(.pods).list(in: namespace, matching: selector).map(PodView.init)
  }

  /// The objects without a controller that a selector matches, in order of their names.
  func orphans(_ type: ResourceType, in namespace: String, matching selector: @autoclosure () -> LabelSelector)
    -> [Value]
  {
    guard informer(type).contains(index: Self.byOrphanage, namespace) else { return [] }
    return informer(type).list(in: namespace, matching: selector()).filter { AnyObjectView($0).controllerUID == nil }
  }

  /// The kind that a reference names, built in or custom; nil if there is none.
  func type(apiVersion version: String, kind: String) -> ResourceType? {
    if let own = Scheme.builtIn.resources.first(where: { $0.kind.apiVersion == version && $0.kind.kind == kind }) {
      return ResourceType(own.kind, plural: own.plural, isNamespaced: own.isNamespaced)
    }
    let group = version.split(separator: "/").dropLast().joined()
    return informer(.customResourceDefinitions).list().map(CustomResourceDefinitionView.init)
      .first { $0.group == group && $0.kind == kind }.map { ResourceType($0) }
  }

  /// Lets an object go as far as one finalizer is concerned, if it is still as it was judged.
  func remove(finalizer: String, from object: some ObjectView, _ type: ResourceType) async throws {
    do {
      // Kubernetes' roles for the volumes' controllers may update, but not patch.
      if type == .volumes || type == .volumeClaims || type == .volumeAttributesClasses {
        var released = object.object
        released["metadata"]["finalizers"] = Value(object.finalizers.filter { $0 != finalizer })
        try await client.update(type, released)
        return
      }
      try await client.patch(
        type, namespace: type.isNamespaced ? object.namespace : nil, name: object.name, .merge,
        [
          "metadata": [
            "resourceVersion": Value(object.resourceVersion),
            "finalizers": Value(object.finalizers.filter { $0 != finalizer }),
          ]
        ])
    } catch let error as StatusError where error.code == 404 {}
  }
}
