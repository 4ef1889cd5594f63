import KubeAPI
import KubeSchema

/// Validates the requests that ``Reviews`` answers.
enum ReviewValidation {
  static func check(_ review: Value, of resource: ResourceDefinition, namespace: String) throws(StatusError) {
    let spec: Value = review["spec"]
    switch resource.kind.kind {
    case "SelfSubjectReview": break
    case "TokenReview":
      if spec["token"].isEmpty { throw .badRequest("token is required for TokenReview in authentication") }
    case "SelfSubjectRulesReview":
      if spec["namespace"].isEmpty { throw .badRequest("no namespace on request") }
    default:
      var errors: [FieldError] = attributeProblems(of: spec)
      if resource.kind.kind != "SelfSubjectAccessReview", spec["user"].isEmpty, spec["groups"].isEmpty {
        errors.append(.invalid(FieldPath("spec.user"), "", "at least one of user or group must be specified"))
      }
      let metadata: Value = review["metadata"]
      if metadata.members.contains(where: { $0.key != "namespace" && $0.key != "managedFields" && !$0.value.isEmpty }) {
        let rule: String = resource.isNamespaced ? "must be empty except for namespace" : "must be empty"
        errors.append(.invalid(FieldPath("metadata"), metadata, rule))
      }
      if resource.isNamespaced { errors += problems(of: spec, in: namespace) }
      if !errors.isEmpty { throw .invalid(resource.kind, name: "", errors) }
    }
  }

  private static func attributeProblems(of spec: Value) -> [FieldError] {
    let (resource, other) = (spec["resourceAttributes"], spec["nonResourceAttributes"])
    var errors: [FieldError] = []
    if !resource.isNull, !other.isNull {
      errors.append(
        .invalid(
          FieldPath("spec.nonResourceAttributes"), other,
          "cannot be specified in combination with resourceAttributes"))
    } else if resource.isNull, other.isNull {
      errors.append(
        .invalid(
          FieldPath("spec.resourceAttributes"), .null,
          "exactly one of nonResourceAttributes or resourceAttributes must be specified"))
    }
    for name in ["fieldSelector", "labelSelector"] where resource.has(name) {
      errors += problems(ofSelector: resource[name], named: name)
    }
    return errors
  }

  /// Unknown operators pass, because a newer client may send them.
  private static func problems(ofSelector selector: Value, named name: String) -> [FieldError] {
    let path: FieldPath = FieldPath("spec.resourceAttributes").child(name)
    let (text, terms): (Value, [Value]) = (selector["rawSelector"], selector["requirements"].elements)
    if text.isEmpty, terms.isEmpty {
      return [
        .required(path.child("requirements"), "when \(path) is specified, requirements or rawSelector is required")
      ]
    }
    if !text.isEmpty, !terms.isEmpty {
      return [.invalid(path.child("rawSelector"), text, "may not specified at the same time as requirements")]
    }
    var errors: FieldErrors = FieldErrors()
    for (index, term) in terms.enumerated() {
      let path: FieldPath = path.child("requirements").index(index)
      let (key, values): (String, [String]) = (term["key"].string ?? "", term["values"].strings)
      if ["In", "NotIn"].contains(term["operator"]), values.isEmpty {
        errors.append(.required(path.child("values"), "must be specified when `operator` is 'In' or 'NotIn'"))
      } else if ["Exists", "DoesNotExist"].contains(term["operator"]), !values.isEmpty {
        errors.append(
          .forbidden(path.child("values"), "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"))
      }
      if name == "labelSelector" {
        errors += Names.qualifiedNameProblems(key).map { .invalid(path.child("key"), Value(key), $0) }
        for value in values {
          errors += Names.labelValueProblems(value).map { .invalid(path.child("values"), Value(value), $0) }
        }
      } else if key.isEmpty {
        errors.append(.required(path.child("key"), "must be specified"))
      }
    }
    return errors.all
  }

  /// Who may ask in one namespace may ask about that alone.
  private static func problems(of spec: Value, in namespace: String) -> [FieldError] {
    var errors: [FieldError] = []
    let (resource, other) = (spec["resourceAttributes"], spec["nonResourceAttributes"])
    if !resource.isNull, resource["namespace"].string ?? "" != namespace {
      errors.append(
        .invalid(
          FieldPath("spec.resourceAttributes.namespace"), .string(resource["namespace"].string ?? ""),
          "must match metadata.namespace"))
    }
    if !other.isNull {
      errors.append(
        .invalid(FieldPath("spec.nonResourceAttributes"), other, "disallowed on this kind of request"))
    }
    return errors
  }
}
