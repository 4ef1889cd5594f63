import KubeAPI
import KubeSchema

/// Finds the objects that a policy is configured by. Source: Kubernetes, "Validating Admission Policy", "Parameter
/// resources".
struct PolicyParameters: Sendable {
  enum Outcome {
    /// Each judges for itself; null where the policy is asked without any.
    case found([Value])
    /// The policy or its binding can't be applied.
    case wrong(String, isPolicy: Bool)

    static func wrong(_ message: String) -> Outcome { .wrong(message, isPolicy: false) }
  }

  let cache: WatchCache
  let scheme: @Sendable () -> Scheme
  let find: Admission.Find
  let converter: ObjectConverter

  /// - Parameter kind: the policy's `paramKind`.
  func find(
    _ kind: GroupVersionKind?, _ binding: PolicyBinding, _ request: AdmissionRequest
  ) async throws(StatusError) -> Outcome {
    guard let kind else { return .found([.null]) }
    guard let resource = scheme().resource(for: kind), resource.isStored else {
      return .wrong(
        "failed to find resource referenced by paramKind: '\(kind)'", isPolicy: true)
    }
    let reference = binding.parameters
    if reference.isNull { return .found([.null]) }
    var namespace = reference["namespace"].string ?? ""
    if !resource.isNamespaced, !namespace.isEmpty {
      return .wrong("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")
    }
    if resource.isNamespaced, namespace.isEmpty {
      namespace = request.namespace
      if namespace.isEmpty {
        return .wrong(
          "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources")
      }
    }
    guard let found = try await objects(reference, of: resource, in: namespace) else {
      return .wrong("paramRef.selector is invalid")
    }
    if found.isEmpty, reference["parameterNotFoundAction"] == "Deny" {
      return .wrong("no params found for policy binding with `Deny` parameterNotFoundAction")
    }
    return .found(found)
  }

  /// - Returns: nil if the selector is invalid.
  private func objects(
    _ reference: Value, of resource: ResourceDefinition, in namespace: String
  ) async throws(StatusError) -> [Value]? {
    if let name = reference["name"].string, !name.isEmpty {
      let (group, plural) = (resource.kind.group, resource.plural)
      guard let object = try await find(group, plural, namespace, name) else { return [] }
      if resource.storage.webhook != nil { return [try await converter.converted(object, to: resource)] }
      // It comes in the version that the server prefers.
      let version = scheme().resource(resource.groupResource)
      return [resource.storage.served((version ?? resource).storage.stored(object))]
    }
    guard let selector = try? LabelSelector(object: reference["selector"]) else { return nil }
    try cache.checkDecrypted(prefix: resource.storageKeyPrefix(), namespace: resource.isNamespaced ? namespace : "")
    let stored = cache.list(prefix: resource.storageKeyPrefix(), namespace: resource.isNamespaced ? namespace : nil)
    return try await converter.served(Array(stored.objects), as: resource)
      .filter { selector.matches($0.labels) }.map { $0.value(servedBy: resource) }
  }
}
