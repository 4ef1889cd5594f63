import ClusterSettings
import KubeAPI
import KubeClient
import Primitives

/// The cluster's settings that a bootstrap token may read, through the API.
///
/// A key names a ConfigMap in `kube-system`, and a value is its `data` as JSON. A write keeps the entries that it
/// doesn't name, which may be those of a newer release.
public struct PublicSettings: SettingsStore {
  private static let namespace: String = "kube-system"

  private let client: APIClient

  public init(_ client: APIClient) { self.client = client }

  public func setting(at key: String) async throws -> (value: [UInt8], revision: Revision)? {
    do {
      let map: Value = try await client.get(.configMaps, namespace: Self.namespace, name: key)
      return (map["data"].json, Revision(rawValue: Int64(AnyObjectView(map).resourceVersion) ?? 0))
    } catch let error as StatusError where [403, 404].contains(error.code) {
      // A cluster without the ConfigMap has no role that lets a token read it.
      return nil
    }
  }

  public func replaceSetting(at key: String, revision: Revision, with value: [UInt8]) async throws -> Bool {
    // Grant read access first, so that the ConfigMap is readable as soon as it exists.
    try await letTokensRead(key)
    var map: Value = ["metadata": ["name": Value(key)], "data": try Value(json: value)]
    do {
      if revision == .zero {
        try await client.create(.configMaps, namespace: Self.namespace, map)
      } else {
        map["metadata"]["resourceVersion"] = Value(String(revision.rawValue))
        try await client.patch(.configMaps, namespace: Self.namespace, name: key, .merge, map)
      }
      return true
    } catch let error as StatusError where error.code == 409 {
      return false
    }
  }

  private func letTokensRead(_ key: String) async throws {
    let (rbac, name) = ("rbac.authorization.k8s.io", Value(key))
    func apply(_ kind: String, _ fields: Value) async throws {
      var object: Value = fields
      (object["apiVersion"], object["kind"], object["metadata"]) = (Value(rbac + "/v1"), Value(kind), ["name": name])
      let type = ResourceType(
        GroupVersionKind(group: rbac, version: "v1", kind: kind), plural: kind.lowercased() + "s", isNamespaced: true)
      _ = try await client.apply(type, namespace: Self.namespace, name: key, object, manager: "martlet-up")
    }
    let rule: Value = ["apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"], "resourceNames": [name]]
    let role: Value = ["apiGroup": Value(rbac), "kind": "Role", "name": name]
    let tokens: Value = ["apiGroup": Value(rbac), "kind": "Group", "name": "system:bootstrappers"]
    try await apply("Role", ["rules": [rule]])
    try await apply("RoleBinding", ["roleRef": role, "subjects": [tokens]])
  }
}
