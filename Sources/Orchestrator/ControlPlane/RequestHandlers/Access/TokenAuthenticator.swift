import KubeAPI
import KubeSchema
import Primitives

/// Authenticates the bearer tokens that depend on objects: service account tokens and bootstrap tokens.
package struct TokenAuthenticator: Sendable {
  let tokens: ServiceAccountTokens
  let reader: ObjectReader
  let pipeline: WritePipeline
  let now: @Sendable () -> Timestamp
  let acceptsBootstrapTokens: Bool

  package init(
    tokens: ServiceAccountTokens, reader: ObjectReader, pipeline: WritePipeline,
    now: @escaping @Sendable () -> Timestamp, acceptsBootstrapTokens: Bool
  ) {
    self.tokens = tokens
    self.reader = reader
    self.pipeline = pipeline
    self.now = now
    self.acceptsBootstrapTokens = acceptsBootstrapTokens
  }

  /// The user of a token; nil where it is none of ours, or is not good any more.
  package func user(of token: String) async -> UserInfo? {
    if acceptsBootstrapTokens, let parts = BootstrapTokens.parse(token) {
      let secret = try? await reader.find(
        "", "secrets", BootstrapTokens.namespace, BootstrapTokens.prefix + parts.id)
      return secret.flatMap { BootstrapTokens.user(parts, $0, now: now()) }
    }
    guard let claims = tokens.verify(token, now: now()) else { return nil }
    return await user(of: claims, token: token)
  }

  /// The service account that a token names; nil where it, or what the token is bound to, is gone.
  func user(of claims: ServiceAccountTokens.Claims, token: String) async -> UserInfo? {
    do throws(StatusError) {
      guard
        let account = try await reader.find(
          "", "serviceaccounts", claims.namespace, claims.account),
        AnyObjectView(account).uid == claims.accountUID, !isLongGone(account)
      else { return nil }
      var holder: String? = claims.legacySecret
      if let bound = claims.bound {
        guard
          let object = try await reader.find(
            "", bound.kind + "s", bound.kind == "node" ? "" : claims.namespace, bound.name),
          AnyObjectView(object).uid == bound.uid, !isLongGone(object)
        else { return nil }
        if claims.isStored(in: object) { holder = bound.name }
      }
      if let holder {
        guard let secret = try await secret(holder, in: claims.namespace, holding: token),
          !AnyObjectView(account).isBeingDeleted
        else { return nil }
        await noteUse(of: secret)
      }
      let user = UserInfo(claims)
      tokens.noteUse(of: claims, by: user, now: now())
      return user
    } catch {
      // Fail closed: reject the token if its objects can't be looked up.
      return nil
    }
  }

  /// Nil unless the Secret holds the token. The cache may not have a new token yet, so the store confirms a refusal.
  private func secret(_ name: String, in namespace: String, holding token: String) async throws(StatusError) -> Value? {
    guard let cached = try await reader.find("", "secrets", namespace, name) else { return nil }
    if Self.holds(cached, token) { return cached }
    guard let secrets = reader.scheme().resource(GroupResource(group: "", resource: "secrets")),
      let stored = try await reader.stored(at: secrets.storageKey(namespace: namespace, name: name), of: secrets),
      Self.holds(stored.value, token)
    else { return nil }
    return stored.value
  }

  /// Whether a stored token is still valid according to its Secret. kube-controller-manager labels a Secret as invalid
  /// once its token has been unused for a year.
  private static func holds(_ secret: Value, _ token: String) -> Bool {
    !AnyObjectView(secret).isBeingDeleted && secret["data"]["token"].string == Base64.encode(token.utf8)
      && secret["metadata"]["labels"]["kubernetes.io/legacy-token-invalid-since"].isEmpty
  }

  /// Labels a legacy token's Secret with today's date, so that kube-controller-manager doesn't invalidate the token. A
  /// failed write is retried at the token's next use.
  private func noteUse(of secret: Value) async {
    let (label, today, view) = ("kubernetes.io/legacy-token-last-used", Self.day(of: now()), AnyObjectView(secret))
    guard view.labels[label] != today,
      let secrets = reader.scheme().resource(GroupResource(group: "", resource: "secrets")),
      let old = try? await reader.stored(
        at: secrets.storageKey(namespace: view.namespace, name: view.name), of: secrets)
    else { return }
    var used = old.value
    used["metadata"]["labels"][label] = today
    var options = WriteOptions()
    options.fieldManager = "martlet-apiserver"
    _ = try? await pipeline.update(old, to: used, of: secrets, subresource: "", options)
  }

  /// Such as `2026-01-31`.
  package static func day(of time: Timestamp) -> Value { Value(String(time.description.prefix(10))) }

  /// Whether an object's deletionTimestamp is more than a minute in the past. Its tokens are then invalid, even if
  /// something still blocks the deletion.
  private func isLongGone(_ object: Value) -> Bool {
    guard let end = object["metadata"]["deletionTimestamp"].timestamp else { return false }
    return now().since(end) > .seconds(60)
  }
}
