import HostEnvironment
import KubeAPI
import Logging

/// Permission checks. Kubernetes' own roles grant a node less than Martlet's API server does, and a component that can
/// work without a permission shouldn't keep sending requests that are refused.
extension APIClient {
  /// How often a missing permission is checked again.
  private static let rightsInterval: Duration = .seconds(30)

  private static let selfReviews = ResourceType(
    GroupVersionKind(group: "authorization.k8s.io", version: "v1", kind: "SelfSubjectAccessReview"),
    plural: "selfsubjectaccessreviews", isNamespaced: false)

  /// Whether this client may list all objects of a kind.
  public func mayList(_ type: ResourceType) async throws -> Bool {
    let attributes: Value = ["verb": "list", "group": Value(type.kind.group), "resource": Value(type.plural)]
    let review: Value = [
      "apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview",
      "spec": ["resourceAttributes": attributes],
    ]
    do {
      return try await create(Self.selfReviews, review)["status"]["allowed"] == true
    } catch let error as StatusError where error.code < 500 && error.code != 429 {
      // The access review itself was refused. Let the list request report what is wrong.
      return true
    }
  }

  /// Like `mayList`, but retries until an API server answers; false when the task is cancelled.
  public func isAllowed(toList type: ResourceType) async -> Bool {
    var backoff = Backoff(first: .milliseconds(100), last: .seconds(5))
    while !Task.isCancelled {
      if let answer = try? await mayList(type) { return answer }
      try? await Task.pause(for: backoff.next())
    }
    return false
  }

  /// Returns true once this client may list all objects of a kind, and false when the task is cancelled.
  ///
  /// - Parameter consequence: what is different until then, for one line in the log.
  public func waitUntilAllowed(toList type: ResourceType, without consequence: String, log: Logger) async -> Bool {
    var hasTold = false
    while await !isAllowed(toList: type) {
      if Task.isCancelled { return false }
      if !hasTold {
        log.notice(
          "no role allows listing {resource}: {consequence}",
          metadata: ["resource": "\(type.plural)", "consequence": "\(consequence)"])
      }
      hasTold = true
      try? await Task.pause(for: Self.rightsInterval)
    }
    return true
  }
}
