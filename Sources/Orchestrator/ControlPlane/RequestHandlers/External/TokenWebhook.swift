import KubeAPI

/// Asks a webhook which user a bearer token belongs to. Source: Kubernetes, "Webhook Token Authentication".
package struct TokenWebhook: Sendable {
  let endpoint: WebhookEndpoint
  let version: String
  /// How long responses are cached, including rejections. Failed calls are not cached.
  let cacheTime: Duration
  private let statuses: AnswerCache<Value> = AnswerCache()

  package init(endpoint: WebhookEndpoint, version: String, cacheTime: Duration) {
    self.endpoint = endpoint
    self.version = version
    self.cacheTime = cacheTime
  }

  /// - Parameters:
  ///   - wanted: the token must be good for one of these audiences.
  ///   - own: the API's audiences, for which a token is good unless the webhook names others.
  /// - Returns: nil for a refusal without a reason.
  func identify(
    _ token: String, for wanted: [String], own: [String]
  ) async throws(AccessFailure) -> (user: UserInfo, audiences: [String])? {
    let spec: Value = ["token": Value(token), "audiences": Value(wanted)]
    let question = spec.json
    let status: Value
    if let known = statuses.answer(to: question) {
      status = known
    } else {
      status = try await endpoint.review("TokenReview", apiVersion: "authentication.k8s.io/\(version)", spec: spec)
      statuses.remember(status, to: question, for: cacheTime)
    }
    let audiences = wanted.filter((status["audiences"].isEmpty ? own : status["audiences"].strings).contains)
    if audiences.isEmpty { return nil }
    guard status["authenticated"] == true else {
      if let reason = status["error"].string, !reason.isEmpty { throw AccessFailure(reason) }
      return nil
    }
    let user = UserInfo(value: status["user"])
    guard !user.name.isEmpty else { throw AccessFailure("the token webhook named no user") }
    return (user, audiences)
  }
}
