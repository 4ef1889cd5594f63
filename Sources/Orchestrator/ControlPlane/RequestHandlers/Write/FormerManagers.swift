import KubeAPI

/// Carries a deleted object's field managers and its last applied manifest through `kubectl apply`.
///
/// kubectl would make itself the manager of every field of an undeleted object, and record that whole object as applied.
/// The next server-side apply would then conflict, and the next client-side apply would try to remove the fields that the
/// cluster had filled in. So `martlet undelete` puts the former records into an annotation, and the server moves them
/// back. Any client may write both records, so the annotation grants nothing.
public enum FormerManagers {
  public static let key: String = "martlet.io/former-managers"
  private static let lastAppliedKey: String = "kubectl.kubernetes.io/last-applied-configuration"

  /// The annotation's value for a stored object.
  public static func annotation(for object: Value) -> Value {
    var record: Value = [:]
    let managers: [Value] = object["metadata"]["managedFields"].elements.filter { $0["subresource"] != "status" }
    if !managers.isEmpty { record["managedFields"] = .array(managers) }
    record["lastApplied"] = object["metadata"]["annotations"][lastAppliedKey]
    return Value(record.jsonString)
  }

  /// Replaces the annotation, if the object has it, by the records in it.
  static func restore(in object: inout Value) throws(StatusError) {
    guard let text = object["metadata"]["annotations"][key].string else { return }
    guard let record = try? Value(json: Array(text.utf8)), record.object != nil,
      ManagedFields.isValid(record["managedFields"])
    else { throw .badRequest("the annotation \(key) is not as 'martlet undelete' wrote it; remove it") }
    object["metadata"]["annotations"].remove(key)
    object["metadata"]["annotations"][lastAppliedKey] = Value(record["lastApplied"].string)
    if object["metadata"]["annotations"].isEmpty { object["metadata"].remove("annotations") }
    if !record["managedFields"].elements.isEmpty { object["metadata"]["managedFields"] = record["managedFields"] }
  }
}
