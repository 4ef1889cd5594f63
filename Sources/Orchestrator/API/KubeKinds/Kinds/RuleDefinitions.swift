import KubeAPI
import KubeSchema

/// Looks through a definition's schemas for what is wrong with them, and for rules that couldn't be applied, so that
/// whoever writes them is told rather than those whose objects they would judge.
///
/// Source: Kubernetes, "Extend the Kubernetes API with CustomResourceDefinitions", "Validation rules".
struct RuleDefinitions {
  private static let reasons = [
    "FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired",
  ]

  private var errors: FieldErrors = FieldErrors()
  /// The definition that is being replaced; null for a new one.
  private let stored: Value
  private let served: KubernetesVersion
  /// Estimated only where a schema exceeds a budget.
  private lazy var storedCosts: [RuleCosts] = CustomResourceDefinitionView(stored).parts("schema").map {
    RuleCosts(StructuralSchema($0.version["schema"]["openAPIV3Schema"]), at: served)
  }

  private init(stored: Value, served: KubernetesVersion) { (self.stored, self.served) = (stored, served) }

  /// What is wrong with the schemas and rules of all versions of a custom kind.
  static func problems(
    _ view: CustomResourceDefinitionView, from stored: Value = .null, at served: KubernetesVersion = .oldest
  ) -> [FieldError] {
    var definitions = RuleDefinitions(stored: stored, served: served)
    for (version, path) in view.parts("schema", commonly: "validation") {
      definitions.check(version["schema"]["openAPIV3Schema"], path.child("openAPIV3Schema"))
    }
    return definitions.errors.all
  }

  private mutating func check(_ schema: Value, _ path: FieldPath) {
    if schema.isNull { return }
    let problems = SchemaDefinitions.problems(schema, path)
    errors += problems
    // Rules rely on what the schema says.
    guard problems.isEmpty else { return }
    let structure = StructuralSchema(schema)
    check(structure, isObject: true, path)
    let costs = RuleCosts(structure, at: served)
    if costs.isWithinBudget { return }
    let excesses = costs.problems(path, stored: storedCosts)
    errors += excesses
  }

  /// - Parameter list: the outermost list around the schema whose elements can't be told apart, so that nobody knows
  ///   what one of them was before.
  private mutating func check(
    _ schema: StructuralSchema, isObject: Bool, _ path: FieldPath, within list: FieldPath? = nil
  ) {
    checkRules(schema, isObject: isObject, path, within: list)
    for (name, property) in schema.properties {
      let path = path.child("properties").key(name)
      if !isObject || !StructuralSchema.identity.contains(name) {
        errors += property.presetProblems(path.child("default"))
      }
      check(property, isObject: property.isEmbedded, path, within: list)
    }
    if let additional = schema.additional {
      check(
        additional, isObject: additional.isEmbedded, path.child("additionalProperties"),
        within: list)
    }
    if let items = schema.items {
      errors += items.presetProblems(path.child("items").child("default"))
      let isMap = schema.source["x-kubernetes-list-type"] == "map"
      check(
        items, isObject: items.isEmbedded, path.child("items"), within: list ?? (isMap ? nil : path)
      )
    }
    for key in ["allOf", "anyOf", "oneOf"] {
      for (index, part) in schema.source[key].elements.enumerated() {
        forbidRules(part, path.child(key).index(index))
      }
    }
    forbidRules(schema.source["not"], path.child("not"))
  }

  private mutating func forbidRules(_ schema: Value, _ path: FieldPath) {
    if !schema["x-kubernetes-validations"].elements.isEmpty {
      errors.append(
        .forbidden(path.child("x-kubernetes-validations"), "must be empty to be structural"))
    }
    for member in schema["properties"].members {
      forbidRules(member.value, path.child("properties").key(member.key))
    }
  }

  // MARK: Rules

  private mutating func checkRules(
    _ schema: StructuralSchema, isObject: Bool, _ path: FieldPath, within list: FieldPath?
  ) {
    let rules = schema.source["x-kubernetes-validations"].elements
    if rules.isEmpty { return }
    let path = path.child("x-kubernetes-validations")
    let texts = errors.count
    for (index, rule) in rules.enumerated() { checkTexts(rule, schema, path.index(index)) }
    if errors.count > texts { return }
    guard let type = schema.dataType("self", isObject: isObject) else {
      errors.append(
        .internalError(
          path,
          "internal error: failed to construct type information for x-kubernetes-validations rules: unable to "
            + "convert structural schema to CEL declarations"))
      return
    }
    for (index, source) in rules.enumerated() {
      let path = path.index(index)
      let rule = ValidationRule(source, type, schema)
      if let problem = rule.problem {
        errors.append(.invalidRule(path.child("rule"), source, problem))
      }
      if let problem = rule.messageProblem {
        errors.append(.invalidRule(path.child("messageExpression"), source, problem))
      }
      if rule.program == nil { continue }
      if rule.isTransition, let list {
        errors.append(
          .invalid(
            path.child("rule"), source["rule"],
            "oldSelf cannot be used on the uncorrelatable portion of the schema within \(list)"))
      } else if !rule.isTransition, !source["optionalOldSelf"].isNull {
        errors.append(
          .invalid(
            path.child("optionalOldSelf"), source["optionalOldSelf"],
            "may not be set if oldSelf is not used in rule"))
      }
    }
  }

  private mutating func checkTexts(_ rule: Value, _ schema: StructuralSchema, _ path: FieldPath) {
    func text(_ name: String) -> (path: FieldPath, value: Value, text: String, isBlank: Bool) {
      let text = rule[name].string ?? ""
      return (path.child(name), rule[name], text, text.trimmed.isEmpty)
    }
    let (expression, message) = (text("rule"), text("message"))
    if expression.isBlank { errors.append(.required(expression.path, "rule is not specified")) }
    if !message.text.isEmpty, message.isBlank {
      errors.append(
        .invalid(message.path, message.value, "must be non-empty if specified"))
    } else if message.text.trimmed.contains("\n") {
      errors.append(
        .invalid(message.path, message.value, "must not contain line breaks"))
    } else if message.text.isEmpty, expression.text.trimmed.contains("\n") {
      errors.append(
        .required(message.path, "message must be specified if rule contains line breaks"))
    }
    let maker = text("messageExpression")
    if !maker.text.isEmpty, maker.isBlank {
      errors.append(
        .required(maker.path, "messageExpression must be non-empty if specified"))
    }
    let reason = text("reason")
    if !reason.value.isNull, !Self.reasons.contains(reason.text) {
      errors.append(.notSupported(reason.path, reason.value, Self.reasons))
    }
    let field = text("fieldPath")
    if field.text.isEmpty { return }
    let problem =
      if field.isBlank {
        "must be non-empty if specified"
      } else if field.text.contains("\n") {
        "must not contain line breaks"
      } else {
        FieldReference(field.text, in: schema) == nil
          ? "must be a valid path" : nil as String?
      }
    if let problem { errors.append(.invalid(field.path, field.value, problem)) }
  }
}

extension FieldError {
  /// Shows a whole rule, with the names of Go's fields.
  fileprivate static func invalidRule(_ path: FieldPath, _ rule: Value, _ detail: String) -> FieldError {
    func text(_ name: String) -> Value { .string(rule[name].string ?? "") }
    let shown: Value = [
      "Rule": text("rule"), "Message": text("message"), "MessageExpression": text("messageExpression"),
      "Reason": rule["reason"], "FieldPath": text("fieldPath"), "OptionalOldSelf": rule["optionalOldSelf"],
    ]
    return .invalid(path, shown, detail)
  }
}
