import KubeAPI
import KubeClient

extension APIClient {
  /// Asks the API server a TokenReview, a SubjectAccessReview or the like.
  ///
  /// - Returns: the review's status.
  public func review(_ group: String, _ kind: String, _ spec: Value) async throws -> Value {
    let type = ResourceType(
      GroupVersionKind(group: group, version: "v1", kind: kind), plural: kind.lowercased() + "s", isNamespaced: false)
    return try await create(type, ["apiVersion": Value("\(group)/v1"), "kind": Value(kind), "spec": spec])["status"]
  }
}
