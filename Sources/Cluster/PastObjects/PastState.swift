import Archive
import KubeAPI
import KubeSchema
import MVCC
import RequestHandlers

/// An object and its key in the store.
public struct PastObject: Sendable {
  let key: String
  public var object: Value
}

/// The cluster's objects at one moment.
public struct PastState {
  static let definitionsPrefix: String = prefix(of: "customresourcedefinitions")
  static let volumesPrefix: String = prefix(of: "persistentvolumes")
  static let namespacesPrefix: String = prefix(of: "namespaces")
  static let nodesPrefix: String = prefix(of: "nodes")
  /// All objects' keys begin with this.
  static let root: String = "/registry/"

  let view: StoreView
  let values: StoredValueReader

  /// The beginning of the keys of a built-in resource, as the API server spells it.
  static func prefix(of plural: String) -> String {
    guard let resource = ObjectQuery.builtIn.first(where: { $0.plural == plural }) else {
      preconditionFailure("\(plural) is no built-in resource")
    }
    return resource.storageKeyPrefix()
  }

  func objects(below prefix: String, where isWanted: (String) -> Bool = { _ in true }) throws -> [PastObject] {
    try KeyPrefix(prefix).keys(in: view, where: isWanted).compactMap(values.object)
  }

  /// The keys and values that would put other versions of objects into this state.
  public func puts(of objects: [PastObject]) throws -> [(key: String, value: [UInt8])] {
    try objects.flatMap { next in
      var object: Value = next.object
      object["metadata"].remove("resourceVersion")
      return try KeyPrefix(next.key).keys(in: view, where: { $0 == next.key }).map {
        (key: next.key, value: try values.value(of: object, replacing: $0.value ?? [], at: next.key))
      }
    }
  }

  func definitions() throws -> [Value] { try objects(below: Self.definitionsPrefix).map(\.object) }

  /// The objects of each kind that a query selects, as the API served them.
  public func find(_ query: ObjectQuery) throws -> [(selection: ObjectQuery.Selection, objects: [PastObject])] {
    try query.resolve(definitions: query.isBuiltIn ? [] : definitions()).map { selection in
      let found: [PastObject] = try objects(below: selection.prefix, where: selection.has)
        .filter { selection.matches($0.object) }
      return (selection, found.map { PastObject(key: $0.key, object: selection.resource.storage.served($0.object)) })
    }
  }

  /// What goes when an object is deleted: a namespace's objects with the definitions that they need, or a definition's.
  func contents(of container: Value) throws -> [PastObject] {
    if container.isKind("CustomResourceDefinition", in: "apiextensions.k8s.io") {
      return try objects(below: "/registry/\(CustomResourceDefinitionView(container).storagePrefix)/")
    }
    let name: String = AnyObjectView(container).name
    var found: [PastObject] = []
    for resource in ObjectQuery.builtIn.withDistinctStorage where resource.isNamespaced {
      found += try objects(below: resource.storageKeyPrefix(namespace: name))
    }
    for definition in try objects(below: Self.definitionsPrefix) {
      let view: CustomResourceDefinitionView = CustomResourceDefinitionView(definition.object)
      let own: [PastObject] = view.isNamespaced ? try objects(below: "/registry/\(view.storagePrefix)/\(name)/") : []
      if !own.isEmpty { found += [definition] + own }
    }
    return found
  }
}

extension StoredValueReader {
  /// The object with its resourceVersion; nil for a deletion.
  func object(_ stored: StoredKey) throws -> PastObject? {
    guard let bytes = stored.value else { return nil }
    var object: Value = try object(bytes, at: stored.key)
    object["metadata"]["resourceVersion"] = Value(String(stored.revision))
    return PastObject(key: stored.key, object: object)
  }
}

extension Value {
  /// - Parameter group: empty for the core group.
  func isKind(_ kind: String, in group: String = "") -> Bool {
    GroupVersionKind(of: self).map { $0.kind == kind && $0.group == group } ?? false
  }

  /// Whether this is a kubelet's request for a certificate, or the ClusterTrustBundle that the controllers publish.
  var isIssuedByCluster: Bool {
    isKind("PodCertificateRequest", in: "certificates.k8s.io")
      || isKind("ClusterTrustBundle", in: "certificates.k8s.io")
        && AnyObjectView(self).name.hasPrefix("kubernetes.io:kube-apiserver-serving:")
  }

  var isClaim: Bool { isKind("PersistentVolumeClaim") }

  /// Whether deleting the object deletes others that name no owner.
  var isContainer: Bool { isKind("Namespace") || isKind("CustomResourceDefinition", in: "apiextensions.k8s.io") }

  /// The kind and the name, as in `ConfigMap shop/settings`.
  var title: String { "\(self["kind"].string ?? "") \(AnyObjectView(self).key)" }
}
