import KubeAPI
import KubeSchema

/// Where a policy applies, by what it is configured there, and what becomes of requests that it denies. Source:
/// Kubernetes, "Validating Admission Policy".
struct ValidatingAdmissionPolicyBindingStrategy: ResourceStrategy {
  let allowsUnconditionalUpdate: Bool = false
  let hasGeneration = true

  func validate(_ binding: Value) -> [FieldError] {
    PolicyValidation.problems(ofBinding: binding["spec"])
      + problems(ofActions: binding["spec"]["validationActions"], FieldPath("spec.validationActions"))
  }

  private func problems(ofActions list: Value, _ path: FieldPath) -> [FieldError] {
    let actions = ["Audit", "Deny", "Warn"]
    var errors = FieldErrors()
    var seen: Set<String> = []
    for (index, action) in list.strings.enumerated() {
      if !actions.contains(action) {
        errors.append(.notSupported(path.index(index), .string(action), actions))
      }
      if !seen.insert(action).inserted {
        errors.append(.duplicate(path.index(index), .string(action)))
      }
    }
    if seen.isSuperset(of: ["Deny", "Warn"]) {
      errors.append(
        .invalid(
          path, list,
          "must not contain both Deny and Warn (repeating the same validation failure information in the API "
            + "response and headers serves no purpose)"))
    }
    if seen.isEmpty { errors.append(.required(path, "at least one validation action is required")) }
    return errors.all
  }
}
