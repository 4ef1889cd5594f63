import KubeAPI
import KubeSchema

/// Who is asked before objects are written, and about which ones. Source: Kubernetes, "Dynamic Admission Control".
struct WebhookConfigurationStrategy: ResourceStrategy {
  let hasGeneration = true
  let allowsUnconditionalUpdate = false

  func changesGeneration(_ configuration: Value, from old: Value) -> Bool {
    configuration["webhooks"] != old["webhooks"]
  }

  func validate(_ configuration: Value) -> [FieldError] {
    var errors = FieldErrors()
    var names: Set<String> = []
    for (index, webhook) in configuration["webhooks"].elements.enumerated() {
      let path = FieldPath("webhooks").index(index)
      let name = webhook["name"].string ?? ""
      errors += Self.problems(ofName: name, path.child("name"))
      if !name.isEmpty, !names.insert(name).inserted { errors.append(.duplicate(path.child("name"), .string(name))) }
      errors += Self.problems(of: webhook, path)
      errors += Self.problems(ofVersions: webhook["admissionReviewVersions"], path.child("admissionReviewVersions"))
    }
    return errors.all
  }

  private static func problems(ofName name: String, _ path: FieldPath) -> [FieldError] {
    if name.isEmpty { return [.required(path)] }
    let problems = Names.subdomainProblems(name)
    if !problems.isEmpty { return [.invalid(path, .string(name), problems.joined(separator: ","))] }
    if name.split(separator: ".").count >= 3 { return [] }
    return [.invalid(path, .string(name), "should be a domain with at least three segments separated by dots")]
  }

  // MARK: One webhook

  private static let choices = [
    ("failurePolicy", ["Fail", "Ignore"]), ("matchPolicy", ["Equivalent", "Exact"]),
    ("reinvocationPolicy", ["IfNeeded", "Never"]), ("sideEffects", harmless),
  ]
  /// What a dry run may call.
  private static let harmless = ["None", "NoneOnDryRun"]

  private static func problems(of webhook: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    for (index, rule) in webhook["rules"].elements.enumerated() {
      errors += problems(ofRule: rule, path.child("rules").index(index))
    }
    for (field, words) in choices {
      guard let word = webhook[field].string else { continue }
      if !words.contains(word) { errors.append(.notSupported(path.child(field), .string(word), words)) }
    }
    if webhook["sideEffects"].isNull {
      errors.append(
        .required(path.child("sideEffects"), "must specify one of \(harmless.joined(separator: ", "))"))
    }
    if let seconds = webhook["timeoutSeconds"].integer, !(1...30).contains(seconds) {
      errors.append(
        .invalid(
          path.child("timeoutSeconds"), .integer(seconds), "the timeout value must be between 1 and 30 seconds"))
    }
    for selector in ["namespaceSelector", "objectSelector"] {
      errors += SelectorValidation.validate(webhook[selector], path.child(selector))
    }
    errors += MatchConditions.problems(webhook["matchConditions"], path.child("matchConditions"))
    return errors.all + problems(ofClient: webhook["clientConfig"], path.child("clientConfig"))
  }

  /// Of the versions in which a webhook understands what it is asked, this server must speak one.
  private static func problems(ofVersions versions: Value, _ path: FieldPath) -> [FieldError] {
    if versions.isEmpty { return [.required(path, "must specify one of v1, v1beta1")] }
    var errors = FieldErrors()
    var seen: Set<String> = []
    for (index, version) in versions.strings.enumerated() {
      let problems = seen.insert(version).inserted ? Names.serviceNameProblems(version) : ["duplicate version"]
      errors += problems.map { .invalid(path.index(index), .string(version), $0) }
    }
    if seen.isDisjoint(with: ["v1", "v1beta1"]) {
      errors.append(.invalid(path, versions, "must include at least one of v1, v1beta1"))
    }
    return errors.all
  }

  // MARK: Rules

  private static let operations = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"]

  static func problems(ofRule rule: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    for (field, noun) in [
      ("operations", "operations"), ("apiGroups", "API groups"), ("apiVersions", "API versions"),
    ] {
      let (list, path) = (rule[field], path.child(field))
      if list.isEmpty { errors.append(.required(path)) }
      if list.elements.count > 1, list.strings.contains("*") {
        errors.append(.invalid(path, list, "if '*' is present, must not specify other \(noun)"))
      }
    }
    for (index, operation) in rule["operations"].elements.enumerated()
    where !operations.contains(operation.string ?? "") {
      errors.append(.notSupported(path.child("operations").index(index), operation, operations))
    }
    for (index, version) in rule["apiVersions"].elements.enumerated() where version.isEmpty {
      errors.append(.required(path.child("apiVersions").index(index)))
    }
    errors += problems(ofResources: rule["resources"], path.child("resources"))
    let scopes = ["*", "Cluster", "Namespaced"]
    if !scopes.contains(rule["scope"].string ?? "*") {
      errors.append(.notSupported(path.child("scope"), rule["scope"], scopes))
    }
    return errors.all
  }

  /// Names as `pods`, `pods/status`, `pods/*`, `*/scale`, `*` and `*/*`: none may say again what another one says.
  private static func problems(ofResources list: Value, _ path: FieldPath) -> [FieldError] {
    let names = list.strings
    if names.isEmpty { return [.required(path)] }
    var errors = FieldErrors()
    for (index, name) in names.enumerated() {
      if name.isEmpty { errors.append(.required(path.index(index))) }
      let parts = name.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
      guard parts.count == 2 else { continue }
      for wildcard in ["\(parts[0])/*", "*/\(parts[1])"] where names[..<index].contains(wildcard) {
        errors.append(
          .invalid(path.index(index), .string(name), "if '\(wildcard)' is present, must not specify \(name)"))
      }
    }
    if names.count > 1, names.contains("*/*") {
      errors.append(.invalid(path, list, "if '*/*' is present, must not specify other resources"))
    }
    if names.contains("*"), names.contains(where: { $0 != "*" && !$0.contains("/") }) {
      errors.append(
        .invalid(path, list, "if '*' is present, must not specify other resources without subresources"))
    }
    return errors.all
  }

  // MARK: Where a webhook is

  static func problems(ofClient client: Value, _ path: FieldPath) -> [FieldError] {
    switch (client["url"].string, client["service"]) {
    case (let url?, .null): problems(ofURL: url, path.child("url"))
    case (nil, .object): problems(ofService: client["service"], path.child("service"))
    default: [.required(path, "exactly one of url or service is required")]
    }
  }

  private static func problems(ofURL url: String, _ path: FieldPath) -> [FieldError] {
    let form = "; desired format: https://host[/path]"
    let parts = url.split(separator: "://", maxSplits: 1, omittingEmptySubsequences: false)
    let scheme = parts.count == 2 ? String(parts[0]) : ""
    let rest = parts.last ?? ""
    let host = rest.prefix { !"/?#".contains($0) }
    var errors: [FieldError] = []
    if scheme != "https" {
      errors.append(.invalid(path, .string(scheme), "'https' is the only allowed URL scheme" + form))
    }
    if host.isEmpty { errors.append(.invalid(path, "", "host must be provided" + form)) }
    for (part, mark, noun) in [
      (host, "@", "user information is"), (rest, "#", "fragments are"), (rest, "?", "query parameters are"),
    ] where part.contains(mark) {
      errors.append(.invalid(path, .string(url), "\(noun) not permitted in the URL"))
    }
    return errors
  }

  private static func problems(ofService service: Value, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    for field in ["name", "namespace"] where service[field].isEmpty {
      errors.append(.required(path.child(field), "service \(field) is required"))
    }
    if let port = service["port"].integer, !(1...65_535).contains(port) {
      errors.append(
        .invalid(
          path.child("port"), .integer(port), "port is not valid: must be between 1 and 65535, inclusive"))
    }
    return errors + problems(ofPath: service["path"].string ?? "", path.child("path"))
  }

  private static func problems(ofPath text: String, _ path: FieldPath) -> [FieldError] {
    if text.isEmpty || text == "/" { return [] }
    guard text.hasPrefix("/") else { return [.invalid(path, .string(text), "must start with a '/'")] }
    var steps = text.dropFirst().split(separator: "/", omittingEmptySubsequences: false)
    // One slash may stand at the end.
    if steps.count > 1, steps.last == "" { steps.removeLast() }
    return steps.enumerated().flatMapErrors { index, step in
      let problems =
        step.isEmpty
        ? ["segment[\(index)] may not be empty"]
        : Names.subdomainProblems(String(step)).map { "segment[\(index)]: \($0)" }
      return problems.map { FieldError.invalid(path, .string(text), $0) }
    }
  }
}
