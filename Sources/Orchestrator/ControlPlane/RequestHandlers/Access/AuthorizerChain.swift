import KubeAPI

/// The decision of one authorizer, or of the whole chain, on a request.
struct AccessDecision: Sendable {
  enum Verdict {
    case allow, deny, noOpinion
  }

  var verdict: Verdict = .noOpinion
  var reason: String = ""
  /// Why an authorizer could not decide. A request that is not allowed then gets 500 instead of 403.
  var failure: String?

  /// As ``Authorizer/refusal(of:by:)``.
  func refusal(of info: RequestInfo, by user: UserInfo) -> String? {
    if verdict == .allow { return nil }
    return [info.refusal(for: user), reason, failure ?? ""].filter { !$0.isEmpty }.joined(separator: ": ")
  }

  /// The decision as the `status` of a SubjectAccessReview.
  var status: Value {
    var status: Value = ["allowed": Value(verdict == .allow)]
    if verdict == .deny { status["denied"] = true }
    if !reason.isEmpty { status["reason"] = Value(reason) }
    status["evaluationError"] = Value(failure)
    return status
  }
}

/// The ordered list of authorizers, used when it includes webhooks. The first authorizer that allows or denies decides.
/// Members of `system:masters` are allowed before any is asked, so no webhook can lock the administrator out.
package struct AuthorizerChain: Sendable {
  package enum Link: Sendable {
    case node, roles
    case webhook(AuthorizationWebhook)
  }

  let links: [Link]
  let roles: RoleAuthorizer

  /// - Parameters:
  ///   - selectors: see ``AuthorizationWebhook/spec(of:by:selectors:)``.
  ///   - nodes: if nil, a node gets no access to objects on the grounds that its pods use them.
  func decide(
    _ info: RequestInfo, by user: UserInfo, selectors: Value = .null, nodes: NodeAuthorizer? = nil
  ) async -> AccessDecision {
    if user.groups.contains("system:masters") { return AccessDecision(verdict: .allow) }
    var undecided = AccessDecision()
    for link in links {
      switch link {
      case .node:
        if user.nodeName != nil, ComponentAuthorizer().refusal(of: info, by: user) == nil {
          return AccessDecision(verdict: .allow)
        }
        if await nodes?.isRelated(info, to: user) == true { return AccessDecision(verdict: .allow) }
      case .roles:
        guard roles.allowsWithoutNodeRights(info, by: user) else { continue }
        return AccessDecision(verdict: .allow, reason: roles.reason(for: info, by: user))
      case .webhook(let webhook):
        let decision = await webhook.decide(AuthorizationWebhook.spec(of: info, by: user, selectors: selectors))
        if decision.verdict != .noOpinion { return decision }
        undecided.reason = [undecided.reason, decision.reason].filter { !$0.isEmpty }.joined(separator: "\n")
        undecided.failure = undecided.failure ?? decision.failure
      }
    }
    return undecided
  }
}

extension Authorizer {
  /// As `refusal`, but webhooks are asked too.
  package func finalRefusal(of info: RequestInfo, by user: UserInfo) async -> String? {
    guard let chain else { return refusal(of: info, by: user) }
    return await chain.decide(info, by: user).refusal(of: info, by: user)
  }
}
