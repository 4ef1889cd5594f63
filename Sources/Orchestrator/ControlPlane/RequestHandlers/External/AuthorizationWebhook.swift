import HTTPServer
import KubeAPI

/// Asks a webhook whether a request is allowed. Source: Kubernetes, "Webhook Mode"; "Authorization", "Using an
/// authorization configuration file".
package struct AuthorizationWebhook: Sendable {
  package enum Limits {
    static let conditions: Int = 64
    package static let allowedTime: Duration = .seconds(300)
    package static let refusedTime: Duration = .seconds(30)
  }

  let endpoint: WebhookEndpoint
  let version: String
  /// How long answers are remembered. Failed calls are not.
  let allowedTime: Duration
  let refusedTime: Duration
  var timeout: Duration = WebhookEndpoint.Limits.timeout
  var deniesOnFailure: Bool = false
  var conditions: [AccessExpression] = []
  private let decisions: AnswerCache<AccessDecision> = AnswerCache()

  package init(
    endpoint: WebhookEndpoint, version: String, allowedTime: Duration, refusedTime: Duration,
    timeout: Duration = WebhookEndpoint.Limits.timeout, deniesOnFailure: Bool = false,
    conditions: [AccessExpression] = []
  ) {
    self.endpoint = endpoint
    self.version = version
    self.allowedTime = allowedTime
    self.refusedTime = refusedTime
    self.timeout = timeout
    self.deniesOnFailure = deniesOnFailure
    self.conditions = conditions
  }

  /// - Parameter spec: of a SubjectAccessReview v1, with its empty fields.
  func decide(_ spec: Value) async -> AccessDecision {
    do throws(AccessFailure) {
      guard try matches(spec) else { return AccessDecision() }
      let question = spec.json
      if let known = decisions.answer(to: question) { return known }
      var sent = Self.withoutEmptyFields(spec)
      if version == "v1beta1", let groups = sent.remove("groups") { sent["group"] = groups }
      let status = try await endpoint.review(
        "SubjectAccessReview", apiVersion: "authorization.k8s.io/\(version)", spec: sent, timeout: timeout)
      let (isAllowed, isDenied) = (status["allowed"] == true, status["denied"] == true)
      let decision = AccessDecision(
        verdict: isDenied ? .deny : isAllowed ? .allow : .noOpinion, reason: status["reason"].string ?? "",
        failure: isAllowed && isDenied ? "the authorization webhook both allowed and denied the request" : nil)
      decisions.remember(decision, to: question, for: decision.verdict == .allow ? allowedTime : refusedTime)
      return decision
    } catch {
      return AccessDecision(verdict: deniesOnFailure ? .deny : .noOpinion, failure: "authorization webhook: \(error)")
    }
  }

  /// A false condition decides, even where another one fails.
  private func matches(_ spec: Value) throws(AccessFailure) -> Bool {
    var failure: AccessFailure?
    for condition in conditions {
      do throws(AccessFailure) { if try !condition.isTrue(of: spec) { return false } } catch { failure = error }
    }
    if let failure { throw failure }
    return true
  }

  private static func withoutEmptyFields(_ value: Value) -> Value {
    var result = value
    for member in value.members { result[member.key] = member.value.isEmpty ? .null : withoutEmptyFields(member.value) }
    return result
  }

  // MARK: The question

  /// - Parameter selectors: an object that may have a `fieldSelector` and a `labelSelector`, raw or as requirements.
  static func spec(of info: RequestInfo, by user: UserInfo, selectors: Value) -> Value {
    var spec = user.allFields(name: "user")
    guard info.isResource else {
      spec["nonResourceAttributes"] = ["path": Value(info.path), "verb": Value(info.verb)]
      return spec
    }
    var attributes: Value = [
      "namespace": Value(info.namespace), "verb": Value(info.verb), "group": Value(info.group),
      "version": Value(info.version), "resource": Value(info.resource), "subresource": Value(info.subresource),
      "name": Value(info.name.isEmpty ? info.selectedName : info.name),
    ]
    for (key, parse) in [("fieldSelector", fieldRequirements), ("labelSelector", labelRequirements)] {
      let found = selectors[key]["requirements"].array ?? parse(selectors[key]["rawSelector"].string ?? "")
      if !found.isEmpty { attributes[key] = ["requirements": .array(found)] }
    }
    spec["resourceAttributes"] = attributes
    return spec
  }

  /// The selectors that limit a request.
  static func selectors(of target: RequestTarget, _ info: RequestInfo) -> Value {
    guard ["list", "watch", "deletecollection"].contains(info.verb) else { return .null }
    var selectors: Value = [:]
    for key in ["fieldSelector", "labelSelector"] { selectors[key] = ["rawSelector": Value(target.value(of: key))] }
    return selectors
  }

  private static func fieldRequirements(_ text: String) -> [Value] {
    ((try? FieldSelector(text))?.requirements ?? []).map {
      ["key": Value($0.field), "operator": $0.isEqual ? "In" : "NotIn", "values": [Value($0.value)]]
    }
  }

  /// A SubjectAccessReview has no `<` or `>` operator, so such requirements are dropped. That only broadens the access
  /// that is asked about.
  private static func labelRequirements(_ text: String) -> [Value] {
    let names: [LabelSelector.Operator: Value] = [
      .equals: "In", .in: "In", .notEquals: "NotIn", .notIn: "NotIn", .exists: "Exists", .doesNotExist: "DoesNotExist",
    ]
    return ((try? LabelSelector(text))?.requirements ?? []).compactMap { requirement in
      guard let name = names[requirement.operator] else { return nil }
      return withoutEmptyFields(["key": Value(requirement.key), "operator": name, "values": Value(requirement.values)])
    }
  }
}

extension AuthorizationWebhook {
  /// - Parameter field: the `webhook` of an entry of an AuthorizationConfiguration.
  package init(_ field: ConfigurationField, endpoint: (_ kubeconfig: String) throws -> WebhookEndpoint) throws {
    try field.allow(
      "timeout", "authorizedTTL", "unauthorizedTTL", "cacheAuthorizedRequests", "cacheUnauthorizedRequests",
      "subjectAccessReviewVersion", "matchConditionSubjectAccessReviewVersion", "failurePolicy", "connectionInfo",
      "matchConditions")
    let connection = field["connectionInfo"]
    try connection.allow("type", "kubeConfigFile")
    _ = try connection["type"].choice(["KubeConfigFile"])
    // In this file, zero means the default.
    func cacheTime(_ name: String, if flag: String, usual: Duration) throws -> Duration {
      let given = try field[name].duration(or: .zero)
      return try field[flag].flag() == false ? .zero : given == .zero ? usual : given
    }
    self.init(
      endpoint: try endpoint(try connection["kubeConfigFile"].requiredText()),
      version: try field["subjectAccessReviewVersion"].choice(["v1", "v1beta1"]),
      allowedTime: try cacheTime("authorizedTTL", if: "cacheAuthorizedRequests", usual: Limits.allowedTime),
      refusedTime: try cacheTime("unauthorizedTTL", if: "cacheUnauthorizedRequests", usual: Limits.refusedTime),
      timeout: try field["timeout"].duration(or: .zero),
      deniesOnFailure: try field["failurePolicy"].choice(["NoOpinion", "Deny"]) == "Deny")
    guard timeout > .zero, timeout <= WebhookEndpoint.Limits.timeout else {
      throw field["timeout"].error("is required, and may be at most 30s")
    }
    conditions = try field["matchConditions"].items(atMost: Limits.conditions).map { item in
      try item.allow("expression")
      return try AccessExpression(item["expression"], over: .request, isCondition: true)
    }
    _ = try field["matchConditionSubjectAccessReviewVersion"].choice(["v1"], or: conditions.isEmpty ? "v1" : nil)
  }
}
