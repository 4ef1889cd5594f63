import KubeAPI
import KubeSchema
import Primitives

/// Finds custom resources that are stored in a version that their definition no longer has (`CustomVersions`).
extension ObjectReader {
  /// Warns the client if the named object is stranded.
  ///
  /// - Returns: the call to handle. A write to a stranded object gets a resource that neither prunes nor defaults.
  func adaptedToStrandedObject(_ call: ResourceCall) -> ResourceCall {
    guard let versions: CustomVersions = call.resource.storage.versions, !call.info.name.isEmpty,
      let object: StoredObject = cache.get(key: call.key, prefix: call.resource.storageKeyPrefix()),
      let version: String = object.strandedVersion(in: call.resource)
    else { return call }
    warn(about: object, storedIn: version, others: 0, call)
    guard call.info.verb == "update" || call.info.verb == "patch",
      let resource: ResourceDefinition = versions.resourceForStrandedObjects(in: call.resource.apiVersion)
    else { return call }
    return call.redirected(to: call.info, of: resource)
  }

  /// Warns the client if some of the objects that it gets are stranded.
  ///
  /// - Throws: 503 if an object only looks stranded, because its version was added after the request had begun.
  func checkStranded(_ objects: some Sequence<StoredObject>, _ call: ResourceCall) async throws(StatusError) {
    guard call.resource.storage.versions != nil else { return }
    let stranded: [StoredObject] = objects.filter { $0.strandedVersion(in: call.resource) != nil }
    guard let newest: StoredObject = stranded.max(by: { $0.revision < $1.revision }),
      let version: String = newest.strandedVersion(in: call.resource)
    else { return }
    try await waitForCache(newest.revision)
    if scheme().resource(call.resource.groupResource)?.storage.versions?.has(version) == true {
      throw .serviceUnavailable("the CustomResourceDefinition has just changed; try again")
    }
    warn(about: newest, storedIn: version, others: stranded.count - 1, call)
  }

  private func warn(about object: StoredObject, storedIn version: String, others: Int, _ call: ResourceCall) {
    let more: String = others > 0 ? " (and \(others) more)" : ""
    let subject: String = "\(call.resource.kind.kind) \(quoted(object.name))\(more)"
    let text: String =
      "\(subject) is stored as \(version), which its CustomResourceDefinition no longer has, so it is not converted, "
      + "pruned or defaulted; add that version again, or edit the object to fit \(call.resource.apiVersion)"
    call.warnings.add([text])
  }
}
