import KubeAPI

/// Whether a custom kind may be in one of the Kubernetes project's own groups: an annotation names the review that has
/// allowed it, or says that there was none.
///
/// Source: Kubernetes, "Well-Known Labels, Annotations and Taints", `api-approved.kubernetes.io`.
enum GroupApproval: Equatable {
  case missing, invalid, bypassed, approved

  private static let annotation = "api-approved.kubernetes.io"
  private static let protected = ["k8s.io", "kubernetes.io"]

  private init(_ definition: Value) {
    let text = definition["metadata"]["annotations"][Self.annotation].string ?? ""
    // A URL has a scheme and a host.
    let parts = text.split(separator: "://", maxSplits: 1, omittingEmptySubsequences: false)
    if text.isEmpty {
      self = .missing
    } else if text.hasPrefix("unapproved") {
      self = .bypassed
    } else if parts.count == 2, !parts[0].isEmpty, !parts[1].isEmpty, !parts[1].hasPrefix("/") {
      self = .approved
    } else {
      self = .invalid
    }
  }

  /// What a definition lacks to be in its group.
  ///
  /// - Parameter old: what it was before; who changes something else isn't asked again.
  static func problems(_ definition: Value, from old: Value? = nil) -> [FieldError] {
    guard isNeeded(by: definition) else { return [] }
    let approval = GroupApproval(definition)
    if let old, GroupApproval(old) == approval { return [] }
    let path = FieldPath("metadata").child("annotations").key(annotation)
    switch approval {
    case .bypassed, .approved: return []
    case .missing: return [.required(path, approval.explanation(definition).message)]
    case .invalid:
      let given = definition["metadata"]["annotations"][annotation]
      return [.invalid(path, given, approval.explanation(definition).message)]
    }
  }

  private static func isNeeded(by definition: Value) -> Bool {
    let group: String = definition["spec"]["group"].string ?? ""
    return protected.contains { group == $0 || group.hasSuffix("." + $0) }
  }

  private func explanation(_ definition: Value) -> (reason: String, message: String) {
    let text: String = definition["metadata"]["annotations"][Self.annotation].string ?? ""
    let wanted: String = "protected groups must have approval annotation \(quoted(Self.annotation))"
    let source: String = ", see https://github.com/kubernetes/enhancements/pull/1111"
    switch self {
    case .approved: return ("ApprovedAnnotation", "approved in \(text)")
    case .bypassed: return ("UnapprovedAnnotation", "not approved: \(quoted(text))")
    case .missing: return ("MissingAnnotation", wanted + source)
    case .invalid:
      return ("InvalidAnnotation", wanted + " with either a URL or a reason starting with \"unapproved\"" + source)
    }
  }

  fileprivate static func note(in definition: inout Value, now: Timestamp) {
    guard isNeeded(by: definition) else { return }
    let approval: GroupApproval = GroupApproval(definition)
    let (reason, message): (String, String) = approval.explanation(definition)
    definition.setCondition(
      "KubernetesAPIApprovalPolicyConformant", status: approval == .approved ? "True" : "False", reason: reason,
      message: message, now: now)
  }
}

extension CustomResourceDefinitionStrategy {
  /// Says in the status of a definition in one of Kubernetes' own groups whether it is approved.
  public static func noteApproval(of definition: inout Value, now: Timestamp) {
    GroupApproval.note(in: &definition, now: now)
  }
}
