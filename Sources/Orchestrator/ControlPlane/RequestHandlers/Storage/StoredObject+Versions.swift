import KubeAPI
import KubeSchema
import Synchronization

/// How a stored object compares with what its resource serves. Most custom resources need neither pruning nor defaults
/// on a read. Each object remembers that, so that later readers get its bytes without parsing them.
extension StoredObject {
  /// What a CustomResourceDefinition says about one object.
  final class Standing: Sendable {
    /// The `CustomVersions.id` for which this holds.
    fileprivate let definition: UInt64
    /// The version in which the object is stored.
    let apiVersion: String
    /// Whether pruning and defaults leave the object as it is.
    fileprivate let isNormal: Bool

    fileprivate init(of object: Value, in versions: CustomVersions) {
      definition = versions.id
      apiVersion = object["apiVersion"].string ?? ""
      isNormal = versions.normalized(object) == object
    }
  }

  /// The object as the store has it.
  var original: StoredObject { source ?? self }

  func standing(in versions: CustomVersions) -> Standing {
    if let known: Standing = knownStanding.withLock({ $0 }), known.definition == versions.id { return known }
    let found: Standing = Standing(of: value, in: versions)
    knownStanding.withLock { $0 = found }
    return found
  }

  /// The version in which a stranded object is stored; nil for every other object.
  func strandedVersion(in resource: ResourceDefinition) -> String? {
    guard let versions: CustomVersions = resource.storage.versions else { return nil }
    let stored: String = original.standing(in: versions).apiVersion
    return versions.has(stored) ? nil : stored
  }

  /// Whether a resource serves exactly these bytes.
  func isServed(by resource: ResourceDefinition) -> Bool {
    guard let versions: CustomVersions = resource.storage.versions else { return resource.storage.isIdentity }
    if source != nil { return true }
    let found: Standing = standing(in: versions)
    return found.isNormal && found.apiVersion == resource.apiVersion
  }

  /// The object as a resource serves it. The caller has asked `ObjectConverter` before.
  func value(servedBy resource: ResourceDefinition) -> Value {
    isServed(by: resource) ? value : resource.read(value)
  }
}
