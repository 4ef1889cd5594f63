import APICensus
import KubeAPI
import KubeSchema
import RequestHandlers

/// What a deletion would destroy, and what was deleted.
extension PageEndpoints {
  /// Whether `martlet undelete` would bring an object back, and what becomes of its volumes.
  ///
  /// A user who may delete the object gets the answer without the right to read its volumes, so they are only counted.
  ///
  /// - Parameter resource: `PLURAL.GROUP`.
  func outlook(ofDeleting name: String, of resource: String, in namespace: String, by user: UserInfo)
    async throws(StatusError) -> Value
  {
    let named: GroupResource = GroupResource(qualified: resource)
    let isNamespace: Bool = named == GroupResource(qualified: "namespaces")
    let definition: ResourceDefinition? = reader.scheme().resource(named)
    let scope: String = isNamespace ? name : definition?.isNamespaced == false ? "" : namespace
    try await require("delete", on: named, name: name, in: scope, by: user)
    // An aggregated API server has a store of its own.
    guard definition?.isStored == true else { return DeletionNotice.foreign }
    guard !name.utf8.contains(UInt8(ascii: "/")),
      let object = try await reader.find(named.group, named.resource, isNamespace ? "" : scope, name)
    else { throw .notFound(named, name: name) }
    var outlooks: [DataOutlook] = []
    for claim in DataOutlook.claims(
      deletedWith: object, among: cached("persistentvolumeclaims", in: scope).map(VolumeClaimView.init),
      sets: cached("statefulsets.apps", in: scope).map(AnyObjectView.init))
    where !claim.volumeName.isEmpty {
      outlooks.append(try await outlook(of: reader.find("", "persistentvolumes", "", claim.volumeName)))
    }
    // A node keeps the directory of a PersistentVolume that somebody else deletes, but a provisioner may not.
    if named == GroupResource(qualified: "persistentvolumes"), VolumeView(object).localNode == nil {
      outlooks.append(try await outlook(of: .some(object)))
    }
    return DeletionNotice(object: object, archive: archive, state: archive?.state() ?? .absent, outlooks: outlooks)
      .value
  }

  private func outlook(of object: Value?) async throws(StatusError) -> DataOutlook {
    guard let volume = object.map(VolumeView.init) else { return .unknown }
    var storageClass: StorageClassView?
    if !volume.className.isEmpty {
      storageClass = try await reader.find("storage.k8s.io", "storageclasses", "", volume.className)
        .map(StorageClassView.init)
    }
    return DataOutlook(of: volume, in: storageClass, archive: archive)
  }

  /// The archived deletions as `list`, which is missing while the archive is being read, and without an archive.
  func deletedObjects(acceptsLast: Bool, by user: UserInfo) async throws(StatusError) -> Value {
    try await requireAdministrator(user)
    guard let archive, case let state = archive.state(), state != .absent else { return [:] }
    var answer: Value = ["archive": ["state": Value(state.rawValue), "machine": Value(archive.machine)]]
    guard var list = await archive.deleted.result(acceptsLast: acceptsLast) else { return answer }
    if let rows = list["items"].array { list["items"] = .array(rows.map(archive.advised)) }
    answer["list"] = list
    return answer
  }

  /// The past has the names of all objects of all namespaces, whoever could read them at the time.
  func requireAdministrator(_ user: UserInfo) async throws(StatusError) {
    try await require("*", on: GroupResource(group: "*", resource: "*"), name: "", in: "", by: user)
  }

  private func require(
    _ verb: String, on resource: GroupResource, name: String, in namespace: String, by user: UserInfo
  )
    async throws(StatusError)
  {
    let attributes: Value = [
      "verb": Value(verb), "group": Value(resource.group), "resource": Value(resource.resource), "name": Value(name),
      "namespace": Value(namespace),
    ]
    if let why = await refusal(of: RequestInfo(attributes: attributes), by: user) {
      throw .forbidden(resource, name: name, why: why)
    }
  }

  /// The objects of a built-in resource, without a check of anybody's rights.
  ///
  /// - Parameter namespace: empty for all.
  func cached(_ resource: String, in namespace: String = "") -> [Value] {
    guard let prefix = reader.scheme().resource(GroupResource(qualified: resource))?.storageKeyPrefix() else {
      return []
    }
    return reader.cache.list(prefix: prefix, namespace: namespace.isEmpty ? nil : namespace).objects
      .map(\.valueWithoutManagers)
  }
}
