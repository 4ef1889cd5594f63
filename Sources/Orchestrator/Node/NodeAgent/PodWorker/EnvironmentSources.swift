import KubeAPI

/// The ConfigMaps and Secrets behind one container's variables. Each is read once, so that the container sees one
/// version of it: a user name and a password must belong together.
struct EnvironmentSources {
  private let objects: PodObjects
  private let api: any PodAPI
  private let namespace: String
  /// An entry is nil for an object that doesn't exist.
  private var known: [ObjectReference: [String: String]?] = [:]

  init(_ objects: PodObjects, api: any PodAPI, namespace: String) {
    (self.objects, self.api, self.namespace) = (objects, api, namespace)
  }

  /// The object's values by key; nil if there is no such object.
  mutating func read(_ kind: ObjectReference.Kind, _ name: String) async throws -> [String: String]? {
    let reference: ObjectReference = ObjectReference(kind, namespace: namespace, name: name)
    if let values = known[reference] { return values }
    var object: Value? = try await objects.read(reference, from: api)
    // Variables are text, so a ConfigMap's `binaryData` is for volumes alone.
    object?.remove("binaryData")
    let values: [String: String]? = object.map { object in
      Dictionary(PodVolumes.content(of: object).map { ($0.key, String(decoding: $0.bytes, as: UTF8.self)) }) { $1 }
    }
    known[reference] = .some(values)
    return values
  }
}
