import ClusterSettings
import Crypto
import Foundation
import KubeAPI
import KubeClient

/// The keys and settings that a control-plane machine needs to join, encrypted in its bootstrap token's Secret.
///
/// The decryption key appears only in the join command, so neither the token nor access to Secrets or to a backup is
/// enough to decrypt them.
/// Source: kubeadm, "upload-certs".
public struct JoinSecret: Codable, Sendable {
  /// The name of the entry in the Secret's `data`.
  public static let field = "control-plane-keys"

  /// The files of ``ClusterKeys``.
  var files: [String: String]
  /// The client port of the store member on the machine that the join command names; nil for an external store.
  var storePort: Int?

  /// - Returns: the sealed text in base64, and its new key in hexadecimal digits.
  func seal() throws -> (text: String, key: String) {
    let key: [UInt8] = SymmetricKey(size: .bits256).withUnsafeBytes { Array($0) }
    let digits = key.map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }
    return (Data(try Seal(key: key).encrypt(JSONEncoder().encode(self))).base64EncodedString(), digits.joined())
  }

  /// Returns nil if the key is wrong.
  static func open(_ text: String, key: [UInt8]) -> JoinSecret? {
    guard let bytes = Data(base64Encoded: text), let plain = Seal(key: key).decrypt(bytes) else { return nil }
    return try? JSONDecoder().decode(Self.self, from: plain)
  }

  /// Lets a token read its own Secret. The role and its binding are deleted with the Secret.
  public static func grant(_ secret: Value, tokenID: String, by client: APIClient) async throws {
    let group = "rbac.authorization.k8s.io"
    let name = Value("martlet:control-plane-join:\(tokenID)")
    let owner: Value = [
      "apiVersion": "v1", "kind": "Secret", "name": secret["metadata"]["name"], "uid": secret["metadata"]["uid"],
    ]
    func create(_ kind: String, _ fields: [String: Value]) async throws {
      var object: Value = [
        "apiVersion": Value(group + "/v1"), "kind": Value(kind),
        "metadata": ["name": name, "ownerReferences": [owner]],
      ]
      for (key, value) in fields { object.set(key, to: value) }
      let type = ResourceType(
        GroupVersionKind(group: group, version: "v1", kind: kind), plural: kind.lowercased() + "s", isNamespaced: true)
      try await client.create(type, namespace: BootstrapToken.namespace, object)
    }
    let rule: Value = [
      "apiGroups": [""], "resources": ["secrets"], "verbs": ["get"], "resourceNames": [secret["metadata"]["name"]],
    ]
    try await create("Role", ["rules": [rule]])
    try await create(
      "RoleBinding",
      [
        "roleRef": ["apiGroup": Value(group), "kind": "Role", "name": name],
        "subjects": [["apiGroup": Value(group), "kind": "User", "name": Value("system:bootstrap:\(tokenID)")]],
      ])
  }
}
