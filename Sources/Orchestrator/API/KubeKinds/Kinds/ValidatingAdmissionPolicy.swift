import CommonKinds
import KubeAPI
import KubeSchema

/// Rules for requests of all kinds, written as expressions. Source: Kubernetes, "Validating Admission Policy".
struct ValidatingAdmissionPolicyStrategy: ResourceStrategy {
  private enum Limits {
    static let annotations = 20
    static let annotationBytes = 5 * 1024
  }

  let hasGeneration = true
  let hasStatus = true
  let allowsUnconditionalUpdate: Bool = false
  var metadataFixedInStatus: [String] { Self.ownMetadata }

  func prepareForCreate(_ policy: inout Value) {
    standardPrepareForCreate(&policy)
    check(&policy)
  }

  func prepareForUpdate(_ policy: inout Value, from old: Value) {
    standardPrepareForUpdate(&policy, from: old)
    if policy["spec"] != old["spec"] { check(&policy) }
  }

  /// Writes the status at once, which a controller does in Kubernetes.
  private func check(_ policy: inout Value) {
    policy["status"]["observedGeneration"] = policy["metadata"]["generation"]
    policy["status"]["typeChecking"] = PolicyTypeCheck.result(policy["spec"], .builtIn)
  }

  // MARK: Validation

  func validate(_ policy: Value) -> [FieldError] {
    let compiled = AdmissionPolicy(policy)
    return PolicyValidation.problems(ofSpec: policy["spec"], variables: compiled.variables)
      + problems(ofExpressions: compiled, policy["spec"], FieldPath("spec"))
  }

  func validateStatusUpdate(_ policy: Value, from old: Value) -> [FieldError] {
    var validation: PodValidation = PodValidation()
    let warnings: Value = policy["status"]["typeChecking"]["expressionWarnings"]
    for (warning, path) in validation.items(warnings, FieldPath("status.typeChecking.expressionWarnings")) {
      validation.require(["warning", "fieldRef"], of: warning, path)
    }
    validation.validate(conditions: policy["status"]["conditions"], FieldPath("status.conditions"))
    return validation.errors.all
  }

  // MARK: Expressions

  private func problems(ofExpressions compiled: AdmissionPolicy, _ spec: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    let (validations, annotations) = (path.child("validations"), path.child("auditAnnotations"))
    if compiled.validations.isEmpty, compiled.annotations.isEmpty {
      return errors.all
        + [validations, annotations].map {
          .required($0, "validations or auditAnnotations must contain at least one item")
        }
    }
    for (index, validation) in compiled.validations.enumerated() {
      errors += problems(of: validation, validations.index(index))
    }
    if compiled.annotations.count > Limits.annotations {
      errors.append(
        .invalid(
          annotations, spec["auditAnnotations"],
          "must not have more than \(Limits.annotations) auditAnnotations"))
    }
    var keys: Set<String> = []
    for (index, expression) in compiled.annotations.enumerated() {
      let key = spec["auditAnnotations"][index]["key"].string ?? ""
      let (path, place) = (annotations.index(index), annotations.index(index).child("key"))
      let whole = "\(compiled.name)/\(key)"
      errors += Names.qualifiedNameProblems(whole).map { .invalid(place, .string(whole), $0) }
      errors += expression.problems(
        path.child("valueExpression"), "valueExpression is not specified",
        limit: Limits.annotationBytes)
      if !keys.insert(key).inserted { errors.append(.duplicate(place, .string(key))) }
    }
    return errors.all
  }

  private static let reasons = ["Forbidden", "Invalid", "RequestEntityTooLarge"]

  private func problems(
    of validation: AdmissionPolicy.Validation, _ path: FieldPath
  ) -> [FieldError] {
    let source = validation.source
    var errors = validation.expression.problems(
      path.child("expression"), "expression is not specified")
    if let maker = validation.message, !maker.source.isEmpty {
      let path = path.child("messageExpression")
      errors +=
        maker.source.trimmed.isEmpty
        ? [.invalid(path, source["messageExpression"], "must be non-empty if specified")]
        : maker.problems(path, "")
    }
    let message = source["message"].string ?? ""
    if !message.isEmpty, message.trimmed.isEmpty {
      errors.append(
        .invalid(
          path.child("message"), source["message"], "message must be non-empty if specified"))
    } else if message.trimmed.contains(where: \.isNewline) {
      errors.append(
        .invalid(
          path.child("message"), source["message"], "message must not contain line breaks"))
    }
    if !source["reason"].isNull, !Self.reasons.contains(source["reason"].string ?? "") {
      errors.append(.notSupported(path.child("reason"), source["reason"], Self.reasons))
    }
    return errors
  }
}
