import HTTPServer
import KubeAPI
import KubeSchema

/// Answers what a user, or another one, is and may: kinds that are only questions, never stored.
///
/// | kind | question | kubectl |
/// |---|---|---|
/// | SelfSubjectReview | who am I? | `auth whoami` |
/// | TokenReview | whose token is this? | |
/// | SelfSubjectAccessReview | may I do this? | `auth can-i` |
/// | SubjectAccessReview, LocalSubjectAccessReview | may somebody? | |
/// | SelfSubjectRulesReview | what may I do at all? | `auth can-i --list` |
package struct Reviews: Sendable {
  let authenticator: Authenticator
  let tokenAuthenticator: TokenAuthenticator
  let tokens: ServiceAccountTokens
  let authorizer: any Authorizer
  let nodeAuthorizer: NodeAuthorizer
  let environment: ServerEnvironment

  package init(
    authenticator: Authenticator, tokenAuthenticator: TokenAuthenticator, tokens: ServiceAccountTokens,
    authorizer: any Authorizer, nodeAuthorizer: NodeAuthorizer, environment: ServerEnvironment
  ) {
    self.authenticator = authenticator
    self.tokenAuthenticator = tokenAuthenticator
    self.tokens = tokens
    self.authorizer = authorizer
    self.nodeAuthorizer = nodeAuthorizer
    self.environment = environment
  }

  func answer(_ call: ResourceCall, admittedBy admission: DynamicAdmission) async throws(StatusError) -> HTTPResponse {
    let answers = try Answers(call.request, now: environment.now, allowsForms: false)
    let options = try WriteOptions(call.request, kind: "CreateOptions")
    let body = try RequestBody(call.request, of: call.resource)
    let warnings = try body.judge(options.fieldValidation) {
      .strict(call.resource.kind, unknown: $0, duplicates: $1)
    }
    var sent: Value = body.value
    if call.resource.kind.group == "authorization.k8s.io" {
      // The schema requires this field, so a webhook's decoder may too.
      sent["status"].setDefault(call.resource.plural == "selfsubjectrulesreviews" ? "incomplete" : "allowed", to: false)
    }
    var review = try await admission.admit(sent, call, options) { (review) throws(StatusError) in
      try ReviewValidation.check(review, of: call.resource, namespace: call.namespace)
    }
    let spec = review["spec"]
    switch call.resource.kind.kind {
    case "SelfSubjectReview":
      review["metadata"]["creationTimestamp"] = Value(environment.now())
      review["status"] = ["userInfo": call.user.value]
    case "TokenReview":
      review["status"] = await tokenStatus(spec)
    case "SelfSubjectAccessReview":
      review["status"] = await access(spec, by: call.user, askedIn: call.request)
    case "SelfSubjectRulesReview":
      review["status"] = rules(of: call.user, in: spec["namespace"].string ?? "")
    default:
      let user = UserInfo(value: spec, name: "user")
      review["status"] = await access(spec, by: KubeletClient.completing(user))
    }
    return answers.plain(review, status: 201).warning(warnings)
  }

  /// Whose a token is, and for which of the audiences that the asker names, or else of this API's, it is good.
  /// A service account's token tells whom it is for; any other is for this API. Source: Kubernetes, TokenReview v1.
  private func tokenStatus(_ spec: Value) async -> Value {
    let token = spec["token"].string ?? ""
    let own = tokens.audiences
    let wanted = spec["audiences"].strings.isEmpty ? own : spec["audiences"].strings
    let claims = tokens.read(token, now: environment.now())
    let given = claims?.audiences ?? own
    let common = given.filter { wanted.contains($0) }
    var user: UserInfo?
    var problems = ["invalid bearer token"]
    if claims != nil, common.isEmpty {
      problems.append("token audiences \(Self.list(given)) is invalid for the target audiences \(Self.list(wanted))")
    } else if let claims {
      user = await tokenAuthenticator.user(of: claims, token: token)?.authenticated
    } else if !common.isEmpty {
      user = await authenticator.user(ofToken: token, asksOthers: false)
    }
    let verdict: ExternalAuthenticator.Verdict =
      if let user { .accepted(user, audiences: common) } else { await authenticator.askOthers(token, for: wanted) }
    switch verdict {
    case .accepted(let user, let audiences):
      return ["authenticated": true, "user": user.value, "audiences": Value(audiences)]
    case .refused(let reasons): return ["user": [:], "error": Value(FieldError.aggregate(problems + reasons))]
    }
  }

  private static func list(_ audiences: [String]) -> String {
    "[" + audiences.map { quoted($0) }.joined(separator: " ") + "]"
  }

  /// - Parameter request: given where a client asks about itself.
  private func access(_ spec: Value, by user: UserInfo, askedIn request: HTTPRequest? = nil) async -> Value {
    // Kubelets verify certificates themselves, and ask only this.
    if authenticator.isRevoked(user) {
      return ["allowed": false, "denied": true, "reason": "the administrator's credentials have been replaced"]
    }
    var info: RequestInfo
    if !spec["resourceAttributes"].isNull {
      info = RequestInfo(attributes: spec["resourceAttributes"])
      if let request { info.filteredForNodes = NodeReadFilter.Resource(info, in: request) }
    } else {
      let path = spec["nonResourceAttributes"]["path"].string ?? ""
      info = RequestInfo(path: path, verb: spec["nonResourceAttributes"]["verb"].string ?? "get")
    }
    if let chain = authorizer.chain {
      return await chain.decide(info, by: user, selectors: spec["resourceAttributes"], nodes: nodeAuthorizer).status
    }
    guard await nodeAuthorizer.refusal(of: info, by: user) == nil else { return AccessDecision().status }
    return AccessDecision(verdict: .allow, reason: authorizer.reason(for: info, by: user)).status
  }

  private func rules(of user: UserInfo, in namespace: String) -> Value {
    let rules = authorizer.rules(of: user, in: namespace)
    return [
      "incomplete": Value(authorizer.chain != nil || authorizer.authorizesNodes && user.nodeName != nil),
      "nonResourceRules": .array(rules.filter { !$0.paths.isEmpty }.map(\.value)),
      "resourceRules": .array(rules.filter { $0.paths.isEmpty }.map(\.value)),
    ]
  }
}

extension UserInfo {
  /// As authentication.k8s.io/v1 has it.
  package var value: Value {
    var value: Value = ["username": Value(name)]
    if !uid.isEmpty { value["uid"] = Value(uid) }
    if !groups.isEmpty { value["groups"] = Value(groups) }
    for (key, values) in extra.sorted(by: { $0.key < $1.key }) { value["extra"][key] = Value(values) }
    return value
  }
}

extension RequestInfo {
  /// A request that is only asked about.
  package init(attributes: Value) {
    self.init(path: "", verb: attributes["verb"].string ?? "")
    isResource = true
    group = attributes["group"].string ?? ""
    version = attributes["version"].string ?? ""
    namespace = attributes["namespace"].string ?? ""
    resource = attributes["resource"].string ?? ""
    subresource = attributes["subresource"].string ?? ""
    name = attributes["name"].string ?? ""
    let selector: Value = attributes["fieldSelector"]
    if let text = selector["rawSelector"].string {
      selectedNode = (try? FieldSelector(text))?.exactValue(of: "spec.nodeName") ?? ""
    }
    for term in selector["requirements"].elements where term["key"] == "spec.nodeName" && term["operator"] == "In" {
      if case let nodes = term["values"].strings, nodes.count == 1 { selectedNode = nodes[0] }
    }
  }

  package init(path: String, verb: String) {
    self.path = path
    self.verb = verb
  }
}
