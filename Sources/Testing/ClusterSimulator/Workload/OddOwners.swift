import KubeAPI
import KubeClient
import SimulatedMachines

/// Owners whose names mean something in a URL. They are Roles, whose names may be almost any text.
enum OddOwners {
  static let roles: ResourceType = ResourceType(
    GroupVersionKind(group: "rbac.authorization.k8s.io", version: "v1", kind: "Role"), plural: "roles",
    isNamespaced: true)
  /// The label `app` of objects whose owner can't be looked up, and which therefore must stay.
  static let keptApp: String = "unknown-owner"

  static func mustStay(_ object: AnyObjectView) -> Bool { object.labels["app"].string == keptApp }
}

extension User {
  /// A ConfigMap names an oddly named Role that may be deleted right after, or an owner that can't be looked up.
  /// Some of these ConfigMaps protect a dependent of their own with the finalizer `orphan`.
  func nameOddOwner() async throws {
    let role: Value = ["metadata": ["name": pick("read only", "?watch=true", "a", "a?b", "a#b", "\u{E9}", "e\u{301}")]]
    _ = try? await client.create(OddOwners.roles, namespace: namespace, role)
    guard let owner: AnyObjectView = find(OddOwners.roles, role), !owner.isBeingDeleted else { return }
    var dependent: Value = Manifest.object("odd")
    var reference: Value = OwnerReference(controller: owner.object).value
    if oneIn(3) {
      dependent = Manifest.object(OddOwners.keptApp)
      reference["uid"] = "never"
      if oneIn(4) {
        reference["apiVersion"] = "rbac.authorization.k8s.io/v9"
      } else {
        reference["name"] = pick(".", "..", "a/", "%61", "../roles/a")
      }
    }
    dependent["metadata"]["name"] = Value("odd-\(world.uptime.clockText)")
    dependent["metadata"]["ownerReferences"] = [reference]
    let protects: Bool = oneIn(3)
    if protects { dependent["metadata"]["finalizers"] = ["orphan"] }
    let created: Value = try await client.create(.configMaps, namespace: namespace, dependent)
    if protects {
      var protected: Value = Manifest.object("odd")
      protected["metadata"]["name"] = Value("below-\(AnyObjectView(created).name)")
      protected["metadata"]["ownerReferences"] = [OwnerReference(controller: created).value]
      try await client.create(.configMaps, namespace: namespace, protected)
    }
    try await toggle(OddOwners.roles, role)
  }
}
