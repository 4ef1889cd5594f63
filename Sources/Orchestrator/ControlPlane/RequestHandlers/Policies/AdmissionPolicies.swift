import KubeAPI
import KubeKinds
import KubeSchema
import Logging

/// Judges what clients want to write by the cluster's policies: expressions that this server evaluates itself.
///
/// # The problem
///
/// Whoever runs a cluster wants to forbid some things: images from anywhere, a thousand replicas, changes by the wrong
/// people. A webhook for each of these is a program that must run, and that every write waits for.
///
/// # The design
///
/// A `ValidatingAdmissionPolicy` says what must be true, a `ValidatingAdmissionPolicyBinding` where, by which
/// parameters, and what happens where it isn't. Both are read from the cache and compiled when one of them has changed;
/// where there are no bindings, a write costs a look at an empty list.
///
/// ```
/// request ─▶ policy's constraints ─▶ binding's resources ─▶ parameters ─▶ AdmissionPolicy.judge ─▶ actions
///            in which version?       here, too?             one or many    conditions, expressions  Deny, Warn, Audit
/// ```
///
/// Policies see what will be stored, after all webhooks that may change it and before those that may only refuse it. As
/// with webhooks, nobody judges what the server does by itself, nor the policies, which could never be taken away.
///
/// # Worked example
///
/// The policy `few` has the expression `object.spec.replicas <= params.data.most`, a binding the action `Deny` and the
/// parameter `limits`, a ConfigMap. `kubectl scale` asks for more: the answer is 422, and says which policy and which
/// binding it was, with the expression or the policy's own message.
///
/// # What is left out
///
/// The action `Audit` writes every failure to the server's log. The audit log gets a request's first 50, and before
/// Kubernetes 1.37 only the first.
/// Source: Kubernetes, "Validating Admission Policy".
final class AdmissionPolicies: Sendable {
  private enum Limits {
    /// Failures in one audit annotation. Source: Kubernetes.
    static let auditedFailures: Int = 50
    /// Their size together. The audit log would drop a whole annotation that exceeds the request's share.
    static let auditedBytes: Int = RequestAudit.Limits.annotationBytes / 2
  }

  private let source: PolicySource<AdmissionPolicy>
  private let context: PolicyContext

  init(_ context: PolicyContext) {
    self.context = context
    let files: StaticManifestSource? = context.configured.source(of: .validatingPolicy)
    let stored: CacheReading<[BoundPolicy<AdmissionPolicy>]> = CacheReading(
      context.cache, "/registry/validatingadmissionpolicybindings/", "/registry/validatingadmissionpolicies/"
    ) { BoundPolicy.all(bindings: $0[0], policies: $0[1], compile: AdmissionPolicy.init) }
    source = PolicySource(fromFiles: { files?.manifests.validatingPolicies }, fromAPI: stored)
  }

  /// Judges what is about to be written.
  ///
  /// - Parameter request: made only where there is a policy.
  /// - Throws: the first denial in the order of the policies' names.
  func validate(
    _ resource: ResourceDefinition, _ warnings: Warnings?, _ request: () -> AdmissionRequest
  ) async throws(StatusError) {
    let bound: [BoundPolicy<AdmissionPolicy>] = try await source.policies(for: resource)
    if bound.isEmpty { return }
    let request = request()
    let (versions, find) = (context.scheme().versions(of: resource), context.find)
    var refusal: StatusError?
    var failures: [Value] = []
    defer { audit(failures) }
    for one in bound {
      guard let version = try await one.filter.version(for: request, of: versions, find) else {
        continue
      }
      var facts = try await context.converter.converted(request, to: version).facts(in: version, context.authorizer)
      facts.namespace = try await request.namespaceObject(find) ?? .null
      var annotations: Value = [:]
      for binding in one.bindings {
        guard try await binding.filter.version(for: request, of: versions, find) != nil else {
          continue
        }
        // The others are judged, too, as they may warn.
        let denial = try await judge(facts, request, by: one.policy, binding, warnings, &annotations, &failures)
        refusal = refusal ?? denial
      }
      for member in annotations.members {
        RequestAudit.current?.annotate("\(one.policy.name)/\(member.key)", member.value.strings.joined(separator: ", "))
      }
    }
    if let refusal { throw refusal }
  }

  private func audit(_ failures: [Value]) {
    guard var first: Value = failures.first, let audit = RequestAudit.current else { return }
    var shown: [Value] = Array(failures.prefix(Limits.auditedFailures))
    if !context.scheme().version.has(.allPolicyFailuresAudited) {
      first.remove("expressionIndex")
      shown = [first]
    }
    while shown.count > 1, Value.array(shown).json.count > Limits.auditedBytes { shown.removeLast() }
    audit.annotate("validation.policy.admission.k8s.io/validation_failure", Value.array(shown).jsonString)
  }

  /// - Parameters:
  ///   - annotations: collects the distinct values of each audit annotation.
  ///   - failures: collects the failures of bindings with the action `Audit`.
  private func judge(
    _ facts: AdmissionFacts, _ request: AdmissionRequest, by policy: AdmissionPolicy,
    _ binding: PolicyBinding, _ warnings: Warnings?, _ annotations: inout Value, _ failures: inout [Value]
  ) async throws(StatusError) -> StatusError? {
    let parameters: [Value]
    switch try await context.parameters.find(policy.parameterKind, binding, request) {
    case .found(let found): parameters = found
    case .wrong(let message, let isPolicy):
      if policy.ignoresFailures { return nil }
      let place = isPolicy ? "" : " with binding '\(binding.name)'"
      return request.refusal(
        "ValidatingAdmissionPolicy '\(policy.name)'\(place) denied request: failed to configure "
          + "\(isPolicy ? "policy" : "binding"): \(message)")
    }
    var refusal: StatusError?
    for value in parameters {
      var facts = facts
      facts.parameters = value
      facts = await request.answering(facts, by: context.authorizer) { _ = policy.judge($0) }
      let verdict: AdmissionPolicy.Verdict = policy.verdict(on: facts)
      var subject: String { "ValidatingAdmissionPolicy '\(policy.name)' with binding '\(binding.name)'" }
      for denial in verdict.denials {
        if binding.warns {
          warnings?.add(["Validation failed for \(subject): \(denial.message)"])
        }
        if binding.audits {
          let failure: Value = [
            "message": Value(denial.message), "policy": Value(policy.name), "binding": Value(binding.name),
            "expressionIndex": Value(denial.index), "validationActions": Value(binding.actions),
          ]
          failures.append(failure)
          context.logger.notice(
            "validation failed for {subject}: {reason}",
            metadata: [
              "subject": "\(subject)", "reason": "\(denial.message)", "resource": "\(request.resource.groupResource)",
              "name": "\(request.name)",
              "namespace": "\(request.namespace)", "user": "\(request.user.name)",
            ])
        }
        if binding.denies, refusal == nil {
          refusal = request.refusal("\(subject) denied request: \(denial.message)", denial.reason)
        }
      }
      for (key, text) in verdict.annotations where !annotations[key].strings.contains(text) {
        annotations[key].append(Value(text))
      }
      refusal = refusal ?? verdict.annotationFailure.map { request.refusal("\(subject) denied request: \($0)") }
    }
    return refusal
  }
}

extension AdmissionRequest {
  /// The answer to a request that a policy denies.
  ///
  /// - Parameter reason: the policy's; empty for the usual one.
  fileprivate func refusal(_ message: String, _ reason: String = "") -> StatusError {
    var error = StatusError.forbidden(resource.groupResource, name: name, why: message)
    error.reason = reason.isEmpty ? .invalid : StatusError.Reason(reason)
    error.code =
      switch error.reason {
      case .forbidden: 403
      case .requestEntityTooLarge: 413
      default: 422
      }
    error.details?.causes.append(StatusError.Cause(reason: "", message: message))
    return error
  }
}
