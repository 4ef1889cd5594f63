import CommonKinds
import KubeAPI
import KubeSchema

/// Holds pods to the standards that the labels of their namespace name. Source: Kubernetes, "Pod Security Admission".
///
/// Only pods are refused. What makes pods of a template is taken, whatever is in it; its author is warned. Pods that
/// are there when a namespace becomes stricter stay; who made it so is told of them.
extension Admission {
  /// - Parameters:
  ///   - old: null for a new object.
  ///   - warnings: takes what the author is told; nil where there is nobody to tell.
  func admitSecurity(
    _ object: Value, from old: Value, of resource: ResourceDefinition, subresource: String,
    namespace: String, by author: UserInfo?, _ warnings: Warnings?
  ) async throws(StatusError) {
    switch (resource.kind.group, resource.plural) {
    case ("", "namespaces"): try admitLabels(of: object, from: old, resource, warnings)
    case ("", "pods"):
      guard subresource.isEmpty || subresource == "ephemeralcontainers",
        old.isNull || Self.rights(of: object) != Self.rights(of: old), !isExempt(object, in: namespace, by: author)
      else { return }
      // A pod can outlive a namespace that was finalized by force, and must not become privileged by that.
      guard let policy = try await securityPolicy(of: namespace, auditing: object, at: resource.version) else {
        throw .notFound(GroupResource(group: "", resource: "namespaces"), name: namespace)
      }
      RequestAudit.current?.annotate("pod-security.kubernetes.io/enforce-policy", policy.enforced.description)
      if let violations = policy.enforced.violations(by: object) {
        throw .forbidden(
          resource.groupResource, name: Self.nameForRefusals(of: object),
          why: "violates PodSecurity \(quoted(policy.enforced.description)): \(violations)")
      }
      Self.warn(of: object, policy, warnings)
    default:
      guard warnings != nil, subresource.isEmpty, let template = Self.template(of: object, resource),
        !isExempt(template, in: namespace, by: author),
        let policy = try await securityPolicy(of: namespace, auditing: template, at: resource.version)
      else { return }
      Self.warn(of: template, policy, warnings)
    }
  }

  private func isExempt(_ pod: Value, in namespace: String, by author: UserInfo?) -> Bool {
    guard let reason: String = podSecurity.exemption(of: pod, in: namespace, by: author) else { return false }
    RequestAudit.current?.annotate("pod-security.kubernetes.io/exempt", reason)
    return true
  }

  /// - Parameter pod: where it violates the namespace's `audit` standard, the audit log is told.
  /// - Returns: nil if the namespace doesn't exist.
  private func securityPolicy(
    of namespace: String, auditing pod: Value, at version: KubernetesVersion
  ) async throws(StatusError) -> PodSecurityPolicy? {
    guard let found = try await find("", "namespaces", "", namespace) else { return nil }
    let policy: PodSecurityPolicy = podSecurity.policy(of: found, at: version)
    if let audit = RequestAudit.current, audit.isRecorded, let violations = policy.audited.violations(by: pod) {
      audit.annotate(
        "pod-security.kubernetes.io/audit-violations",
        "would violate PodSecurity \(quoted(policy.audited.description)): \(violations)")
    }
    return policy
  }

  private static func warn(of pod: Value, _ policy: PodSecurityPolicy, _ warnings: Warnings?) {
    guard let warnings, let violations = policy.warned.violations(by: pod) else { return }
    warnings.add(["would violate PodSecurity \(quoted(policy.warned.description)): \(violations)"])
  }

  /// Labels that can't be read are refused, unless they were there before.
  private func admitLabels(
    of namespace: Value, from old: Value, _ resource: ResourceDefinition, _ warnings: Warnings?
  ) throws(StatusError) {
    let name = namespace["metadata"]["name"].string ?? ""
    let policy: PodSecurityPolicy = podSecurity.policy(of: namespace, at: resource.version)
    let before: PodSecurityPolicy = podSecurity.policy(of: old, at: resource.version)
    if !policy.errors.isEmpty, policy.errors != before.errors {
      throw .invalid(resource.kind, name: name, policy.errors)
    }
    guard let warnings, old.isNull || policy.enforced.mayForbidMore(than: before.enforced) else { return }
    if podSecurity.namespaces.contains(name) {
      return warnings.add([podSecurity.warning(aboutExempt: namespace)].compactMap(\.self))
    }
    // A new namespace has no pods.
    if old.isNull { return }
    let (pods, count) = pods(name, Limits.judgedPods)
    let judged: [Value] = pods.filter { !podSecurity.hasExemptRuntime($0) }
    warnings.add(policy.enforced.warnings(about: judged, of: count - pods.count + judged.count, in: name))
  }

  /// What of a pod that exists can change and matters here: other changes are taken, whatever the pod may do already.
  private static func rights(of pod: Value) -> [Value] {
    ["initContainers", "containers", "ephemeralContainers"].flatMap { list in
      pod["spec"][list].elements.map { container in
        ["name": container["name"], "image": container["image"], "context": container["securityContext"]]
      }
    }
  }

  /// The pods that an object makes; nil for an object that makes none.
  static func template(of object: Value, _ resource: ResourceDefinition) -> Value? {
    switch (resource.kind.group, resource.plural) {
    case ("", "podtemplates"): object["template"]
    case ("", "replicationcontrollers"), ("apps", "deployments"), ("apps", "replicasets"), ("apps", "statefulsets"),
      ("apps", "daemonsets"), ("batch", "jobs"):
      object["spec"]["template"]
    case ("batch", "cronjobs"): object["spec"]["jobTemplate"]["spec"]["template"]
    default: nil
    }
  }
}
