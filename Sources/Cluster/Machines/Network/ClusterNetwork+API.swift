import ClusterPlan
import KubeAPI
import KubeClient
import Primitives

/// The ConfigMap `kube-system/martlet-network`, from which a joining machine learns the cluster's network.
extension ClusterNetwork {
  private static let name: String = "martlet-network"

  /// Nil where the cluster has none, and so no role that lets a token read it.
  ///
  /// - Throws: `StartFailure` for a malformed one; the client's errors.
  public static func published(by client: APIClient) async throws -> ClusterNetwork? {
    let map: Value
    do { map = try await client.get(.configMaps, namespace: "kube-system", name: name) } catch let error as StatusError
      where [403, 404].contains(error.code)
    {
      return nil
    }
    var values: [String: String] = [:]
    for member in map["data"].members { values["\(member.key)"] = member.value.string }
    guard let network = ClusterNetwork(values: values) else {
      throw StartFailure(
        "the ConfigMap kube-system/\(name) has no valid ranges: delete it, and restart a control-plane machine")
    }
    return network
  }

  public func publish(by client: APIClient) async throws {
    let (rbac, name) = ("rbac.authorization.k8s.io", Value(Self.name))
    func apply(_ group: String, _ kind: String, _ fields: Value) async throws {
      var object = fields
      object["apiVersion"] = Value(group.isEmpty ? "v1" : group + "/v1")
      (object["kind"], object["metadata"]) = (Value(kind), ["name": name])
      let type = ResourceType(
        GroupVersionKind(group: group, version: "v1", kind: kind), plural: kind.lowercased() + "s", isNamespaced: true)
      _ = try await client.apply(type, namespace: "kube-system", name: Self.name, object, manager: "martlet-up")
    }
    let rule: Value = ["apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"], "resourceNames": [name]]
    let role: Value = ["apiGroup": Value(rbac), "kind": "Role", "name": name]
    let tokens: Value = ["apiGroup": Value(rbac), "kind": "Group", "name": "system:bootstrappers"]
    try await apply(rbac, "Role", ["rules": [rule]])
    try await apply(rbac, "RoleBinding", ["roleRef": role, "subjects": [tokens]])
    // Last, so that it stands for all three.
    try await apply("", "ConfigMap", ["data": object])
  }

  /// ``values`` as a JSON object.
  public var object: Value {
    values.sorted { $0.key < $1.key }.reduce(into: [:]) { $0.set($1.key, to: Value($1.value)) }
  }
}
