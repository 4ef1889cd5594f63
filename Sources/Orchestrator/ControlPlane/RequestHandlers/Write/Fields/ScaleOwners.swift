import KubeAPI
import KubeSchema

/// Copies the field managers of an object's replica count to its Scale subresource and back.
///
/// A write to `scale` is recorded in the Scale as in any object. So where nobody owns the replicas, the Scale has no
/// managers, and scaling makes none.
struct ScaleOwners {
  private let entries: [Value]
  /// The one path of the replicas in the object.
  private let replicas: FieldSet
  private let apiVersion: String

  private static let scaleReplicas = FieldSet(["f:spec": ["f:replicas": [:]]])

  init(of object: Value, _ resource: ResourceDefinition) {
    func path(_ value: Value) -> FieldSet {
      guard let member = value.members.first else { return .leaf }
      var set = FieldSet()
      set.add(path(member.value), at: "f:" + member.key)
      return set
    }
    var bare: Value = [:]
    resource.scale.set(0, in: &bare)
    replicas = path(bare)
    entries = object["metadata"]["managedFields"].elements
    apiVersion = resource.kind.apiVersion
  }

  /// The `managedFields` of the Scale.
  var ofScale: Value {
    ManagedFields.arranged(
      entries.filter { replicas.overlaps($0["fieldsV1"]) }.map { entry in
        var entry = entry
        entry["apiVersion"] = Value(Scale.kind.apiVersion)
        entry["fieldsV1"] = Self.scaleReplicas.value
        return entry
      })
  }

  /// The object's new `managedFields`, given the Scale's `managedFields` after a write.
  func ofObject(after scale: Value) -> Value {
    func isSame(_ one: Value, _ other: Value) -> Bool {
      ["manager", "operation", "subresource"].allSatisfy { one[$0] == other[$0] }
    }
    let owners = scale.elements.filter { Self.scaleReplicas.overlaps($0["fieldsV1"]) }
    var result = entries
    for index in result.indices where !owners.contains(where: { isSame($0, result[index]) }) {
      let known = result[index]["fieldsV1"]
      if replicas.overlaps(known) { result[index]["fieldsV1"] = FieldSet(known).subtracting(replicas).value }
    }
    for var owner in owners where !entries.contains(where: { isSame($0, owner) }) {
      owner["apiVersion"] = Value(apiVersion)
      owner["fieldsV1"] = replicas.value
      // Kubernetes records no timestamp for a write to `scale`.
      owner["time"] = .null
      result.append(owner)
    }
    return ManagedFields.arranged(result)
  }
}
