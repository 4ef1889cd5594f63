import KubeAPI
import KubeSchema

/// Which requests are of which priority level.
struct FlowSchemaStrategy: ResourceStrategy {
  let hasGeneration = true
  let hasStatus = true
  var metadataFixedInStatus: [String] { Self.allMetadata }

  private static let lowestPrecedence: Int64 = 10_000

  func validate(_ object: Value) -> [FieldError] {
    let (name, spec, path) = (
      object["metadata"]["name"].string ?? "", object["spec"], FieldPath("spec")
    )
    var errors = FieldErrors()
    errors += problems(
      ofPrecedence: spec["matchingPrecedence"].integer ?? 0, name, path.child("matchingPrecedence"))
    if let method = spec["distinguisherMethod"]["type"].string,
      !["ByNamespace", "ByUser"].contains(method)
    {
      errors.append(
        .notSupported(
          path.child("distinguisherMethod").child("type"), .string(method),
          ["ByNamespace", "ByUser"]))
    }
    let (level, levelPath) = (
      spec["priorityLevelConfiguration"]["name"].string ?? "",
      path.child("priorityLevelConfiguration").child("name")
    )
    errors +=
      level.isEmpty
      ? [.required(levelPath, "must reference a priority level")]
      : Names.subdomainProblems(level).map { .invalid(levelPath, .string(level), $0) }
    for (index, rule) in spec["rules"].elements.enumerated() {
      errors += problems(ofRule: rule, path.child("rules").index(index))
    }
    if let wanted = FlowControl.fixedSpec(of: name, in: FlowControl.schemas), wanted != spec {
      errors.append(.invalid(path, spec, "spec of '\(name)' must equal the fixed value"))
    }
    return errors.all
  }

  private func problems(ofPrecedence number: Int64, _ name: String, _ path: FieldPath)
    -> [FieldError]
  {
    let why: String
    switch number {
    case ...0: why = "must be a positive value"
    case 1 where name != FlowControl.exempt:
      why = "only the schema named 'exempt' may have matchingPrecedence 1"
    case (Self.lowestPrecedence + 1)...: why = "must not be greater than \(Self.lowestPrecedence)"
    default: return []
    }
    return [.invalid(path, .integer(number), why)]
  }

  func validateStatusUpdate(_ object: Value, from old: Value) -> [FieldError] {
    FlowControl.problems(ofStatus: object)
  }

  // MARK: Rules

  private func problems(ofRule rule: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    if rule["subjects"].isEmpty {
      errors.append(.required(path.child("subjects"), "subjects must contain at least one value"))
    }
    for (index, subject) in rule["subjects"].elements.enumerated() {
      errors += problems(ofSubject: subject, path.child("subjects").index(index))
    }
    if rule["resourceRules"].isEmpty, rule["nonResourceRules"].isEmpty {
      errors.append(
        .required(path, "at least one of resourceRules and nonResourceRules has to be non-empty"))
    }
    for (index, part) in rule["resourceRules"].elements.enumerated() {
      errors += problems(ofResources: part, path.child("resourceRules").index(index))
    }
    for (index, part) in rule["nonResourceRules"].elements.enumerated() {
      let path = path.child("nonResourceRules").index(index)
      errors += problems(ofVerbs: part["verbs"], path.child("verbs"))
      errors += problems(ofPaths: part["nonResourceURLs"], path.child("nonResourceURLs"))
    }
    return errors.all
  }

  /// The kinds of subjects, each with the field that holds one.
  private static let subjects = [
    ("Group", "group"), ("ServiceAccount", "serviceAccount"), ("User", "user"),
  ]

  private func problems(ofSubject subject: Value, _ path: FieldPath) -> [FieldError] {
    let kind = subject["kind"].string ?? ""
    guard let own = Self.subjects.first(where: { $0.0 == kind })?.1 else {
      return [.notSupported(path.child("kind"), .string(kind), Self.subjects.map(\.0))]
    }
    var errors = FieldErrors()
    if subject[own].isNull {
      errors.append(.required(path.child(own), "\(own) is required when subject kind is '\(kind)'"))
    } else {
      if subject[own]["name"].isEmpty { errors.append(.required(path.child(own).child("name"))) }
      if own == "serviceAccount", subject[own]["namespace"].isEmpty {
        errors.append(
          .required(
            path.child(own).child("namespace"), "must specify namespace for service account"))
      }
    }
    for (name, field) in Self.subjects where field != own && !subject[field].isNull {
      errors.append(
        .forbidden(path.child(field), "\(field) is forbidden when subject kind is not '\(name)'"))
    }
    return errors.all
  }

  private func problems(ofResources rule: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors(problems(ofVerbs: rule["verbs"], path.child("verbs")))
    for (field, noun) in [("apiGroups", "api group"), ("resources", "resource")] {
      errors += problems(
        ofList: rule[field], path.child(field),
        missing: "resource rules must supply at least one \(noun)",
        others: "\(noun)s")
    }
    if rule["namespaces"].isEmpty, rule["clusterScope"] != true {
      errors.append(
        .required(
          path.child("namespaces"),
          "resource rules that are not cluster scoped must supply at least one namespace"))
    } else if rule["namespaces"].strings.contains("*") {
      errors += problems(
        ofList: rule["namespaces"], path.child("namespaces"), missing: "", others: "namespaces")
    } else {
      for (index, name) in rule["namespaces"].strings.enumerated() {
        errors += Names.labelProblems(name).map {
          .invalid(
            path.child("namespaces").index(index), .string(name),
            "each member of this list must be '*' or a DNS-1123 label; \($0)")
        }
      }
    }
    return errors.all
  }

  private static let verbs = [
    "create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch",
  ]

  private func problems(ofVerbs verbs: Value, _ path: FieldPath) -> [FieldError] {
    let errors = problems(
      ofList: verbs, path, missing: "verbs must contain at least one value", others: "verbs")
    if !errors.isEmpty || verbs.strings.allSatisfy({ $0 == "*" || Self.verbs.contains($0) }) {
      return errors
    }
    return [.notSupported(path, verbs, Self.verbs)]
  }

  /// A list that may say `*`, for everything, and then nothing else.
  private func problems(
    ofList list: Value, _ path: FieldPath, missing: String, others: String
  ) -> [FieldError] {
    if list.isEmpty { return [.required(path, missing)] }
    guard list.elements.count > 1, list.strings.contains("*") else { return [] }
    return [.invalid(path, list, "if '*' is present, must not specify other \(others)")]
  }

  private func problems(ofPaths list: Value, _ path: FieldPath) -> [FieldError] {
    let errors = problems(
      ofList: list, path, missing: "nonResourceURLs must contain at least one value",
      others: "non-resource URLs")
    if !errors.isEmpty || list == ["*"] { return errors }
    return list.strings.enumerated().mapErrors { index, text in
      Self.problem(ofPath: text).map { .invalid(path.index(index), .string(text), $0) }
    }
  }

  private static func problem(ofPath text: String) -> String? {
    if text.isEmpty { return "must not be empty" }
    if !text.hasPrefix("/") { return "must start with slash" }
    if text.contains(" ") { return "must not contain white-space" }
    if text.contains("//") { return "must not contain double slash" }
    let wildcards = text.count { $0 == "*" }
    return wildcards == 0 || wildcards == 1 && text.hasSuffix("/*")
      ? nil : "wildcard can only do suffix matching"
  }
}
