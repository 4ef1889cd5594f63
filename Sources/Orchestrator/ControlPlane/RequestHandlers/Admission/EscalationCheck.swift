import KubeAPI
import KubeSchema

/// RBAC's privilege escalation check on writes of roles and bindings. `RoleAuthorizer` has the rules.
struct EscalationCheck: Sendable {
  let roles: RoleAuthorizer
  let reader: ObjectReader

  func concerns(_ resource: ResourceDefinition, by author: UserInfo) -> Bool {
    roles.mustCheckGrant(of: resource, by: author)
  }

  /// - Parameter old: null for a create.
  func check(_ object: Value, from old: Value, _ write: WriteRequest, by author: UserInfo) async throws(StatusError) {
    if Self.withoutGarbageCollectionFields(object) == Self.withoutGarbageCollectionFields(old) { return }
    // A role that was created a moment ago counts.
    try await reader.syncCache()
    try await roles.checkGrant(
      object, from: old, of: write.resource, by: author, isNamed: write.options.kind != "CreateOptions")
  }

  /// Deletion and garbage collection write these fields, and they grant nothing.
  static func withoutGarbageCollectionFields(_ object: Value) -> Value {
    var object = object
    for field in ["ownerReferences", "finalizers", "managedFields", "resourceVersion"] {
      object["metadata"][field] = .null
    }
    return object
  }
}
