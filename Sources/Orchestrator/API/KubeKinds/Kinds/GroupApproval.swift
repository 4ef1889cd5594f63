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
    let group = definition["spec"]["group"].string ?? ""
    guard protected.contains(where: { group == $0 || group.hasSuffix("." + $0) }) else { return [] }
    let approval = GroupApproval(definition)
    if let old, GroupApproval(old) == approval { return [] }
    let path = FieldPath("metadata").child("annotations").key(annotation)
    let wanted = "protected groups must have approval annotation \(quoted(annotation))"
    let source = ", see https://github.com/kubernetes/enhancements/pull/1111"
    switch approval {
    case .bypassed, .approved: return []
    case .missing: return [.required(path, wanted + source)]
    case .invalid:
      let given = definition["metadata"]["annotations"][annotation]
      return [
        .invalid(
          path, given, wanted + " with either a URL or a reason starting with \"unapproved\"" + source)
      ]
    }
  }
}
