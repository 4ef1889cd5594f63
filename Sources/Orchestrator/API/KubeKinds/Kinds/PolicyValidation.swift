import KubeAPI
import KubeSchema

/// What validating and mutating admission policies have in common, and their bindings.
enum PolicyValidation {
  // MARK: Policies

  static func problems(ofSpec spec: Value, variables: [(name: String, expression: AdmissionExpression)]) -> [FieldError]
  {
    let path = FieldPath("spec")
    var errors = FieldErrors()
    let policies = ["Fail", "Ignore"]
    if let word = spec["failurePolicy"].string, !policies.contains(word) {
      errors.append(.notSupported(path.child("failurePolicy"), .string(word), policies))
    }
    if !spec["paramKind"].isNull {
      errors += problems(ofKind: spec["paramKind"], path.child("paramKind"))
    }
    let constraints = path.child("matchConstraints")
    if spec["matchConstraints"].isNull {
      errors.append(.required(constraints))
    } else {
      errors += MatchResources.problems(spec["matchConstraints"], constraints)
      if spec["matchConstraints"]["resourceRules"].isEmpty {
        errors.append(.required(constraints.child("resourceRules")))
      }
    }
    errors += MatchConditions.problems(
      spec["matchConditions"], path.child("matchConditions"),
      hasParameters: !spec["paramKind"].isNull)
    for (index, (name, expression)) in variables.enumerated() {
      let path = path.child("variables").index(index)
      if name.trimmed.isEmpty {
        errors.append(.required(path.child("name"), "name is not specified"))
      } else if !FieldEscape.isName(name) {
        errors.append(
          .invalid(path.child("name"), .string(name), "must be a valid CEL identifier"))
      }
      errors += expression.problems(path.child("expression"), "expression is not specified")
    }
    return errors.all
  }

  private static func problems(ofKind kind: Value, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    let (version, name) = (path.child("apiVersion"), path.child("kind"))
    let text = kind["apiVersion"].string ?? ""
    if text.isEmpty {
      errors.append(.required(version))
    } else if let parsed = GroupVersion(apiVersion: text) {
      let group = parsed.group.isEmpty ? [] : Names.subdomainProblems(parsed.group)
      errors += [
        (parsed.group, group), (parsed.version, Names.serviceNameProblems(parsed.version)),
      ]
      .filter { !$0.1.isEmpty }
      .map { .invalid(version, .string($0.0), $0.1.joined(separator: ",")) }
    } else {
      errors.append(
        .invalid(version, .string(text), "unexpected GroupVersion string: \(text)"))
    }
    guard let text = kind["kind"].string, !text.isEmpty else { return errors + [.required(name)] }
    return errors + Names.kindProblems(text).map { .invalid(name, .string(text), $0) }
  }

  // MARK: Bindings

  static func problems(ofBinding spec: Value) -> [FieldError] {
    let path = FieldPath("spec")
    var errors: [FieldError] = []
    let name = spec["policyName"].string ?? ""
    errors +=
      name.isEmpty
      ? [.required(path.child("policyName"))]
      : Names.subdomainProblems(name).map { .invalid(path.child("policyName"), .string(name), $0) }
    if !spec["paramRef"].isNull {
      errors += problems(ofReference: spec["paramRef"], path.child("paramRef"))
    }
    errors += MatchResources.problems(spec["matchResources"], path.child("matchResources"))
    return errors
  }

  private static func problems(ofReference reference: Value, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    let (name, selector) = (reference["name"].string ?? "", reference["selector"])
    let exclusion = "name and selector are mutually exclusive"
    if !name.isEmpty {
      errors += Names.pathSegmentProblems(name).map {
        .invalid(path.child("name"), .string(name), $0)
      }
      if !selector.isNull { errors.append(.forbidden(path.child("name"), exclusion)) }
    }
    if !selector.isNull {
      errors += SelectorValidation.validate(selector, path.child("selector"))
      if !name.isEmpty { errors.append(.forbidden(path.child("selector"), exclusion)) }
    } else if name.isEmpty {
      errors.append(.required(path, "one of name or selector must be specified"))
    }
    let (action, actions) = (reference["parameterNotFoundAction"], ["Allow", "Deny"])
    if action.isEmpty {
      errors.append(.required(path.child("parameterNotFoundAction")))
    } else if !actions.contains(action.string ?? "") {
      errors.append(.notSupported(path.child("parameterNotFoundAction"), action, actions))
    }
    return errors
  }
}

/// Which requests a policy or a binding is for.
enum MatchResources {
  static func problems(_ resources: Value, _ path: FieldPath) -> [FieldError] {
    if resources.isNull { return [] }
    var errors = FieldErrors()
    let policies = ["Equivalent", "Exact"]
    if let word = resources["matchPolicy"].string, !policies.contains(word) {
      errors.append(.notSupported(path.child("matchPolicy"), .string(word), policies))
    }
    for selector in ["namespaceSelector", "objectSelector"] {
      errors += SelectorValidation.validate(resources[selector], path.child(selector))
    }
    for field in ["resourceRules", "excludeResourceRules"] {
      for (index, rule) in resources[field].elements.enumerated() {
        let path = path.child(field).index(index)
        var seen: Set<String> = []
        for (index, name) in rule["resourceNames"].strings.enumerated() {
          let path = path.child("resourceNames").index(index)
          errors += Names.pathSegmentProblems(name).map { .invalid(path, .string(name), $0) }
          if !seen.insert(name).inserted { errors.append(.duplicate(path, .string(name))) }
        }
        errors += WebhookConfigurationStrategy.problems(ofRule: rule, path)
      }
    }
    return errors.all
  }
}

extension AdmissionExpression {
  /// Validates an expression that a user has written.
  ///
  /// - Parameters:
  ///   - missing: the error detail for an empty expression.
  ///   - limit: the expression's maximum length in bytes.
  func problems(
    _ path: FieldPath, _ missing: String, limit: Int = .max
  ) -> [FieldError] {
    if source.trimmed.isEmpty { return [.required(path, missing)] }
    if source.utf8.count > limit {
      return [.required(path, "must not exceed \(limit) bytes in length")]
    }
    return problem.map { [.invalid(path, .string(source), $0)] } ?? []
  }
}
