import HTTP1Client
import KubeAPI

/// Authenticates the ID tokens of one OpenID provider. Source: OpenID Connect Core 1.0, section 3.1.3.7.
package struct TokenIssuer: Sendable {
  enum Limits {
    /// How far the provider's clock may be ahead.
    static let clockSkew: Duration = .seconds(60)
  }

  package let provider: OpenIDProvider
  package let audiences: [String]
  private let algorithms: [String]
  private let rules: ClaimRules

  package var url: String { provider.address.issuer }
  package var refusesAdministrators: Bool { rules.refusesAdministrators }

  /// - Parameter entry: an element of an AuthenticationConfiguration's `jwt`.
  package init(
    _ entry: ConfigurationField, algorithms: [String], provider: (OpenIDProvider.Address) throws -> OpenIDProvider
  ) throws {
    try entry.allow("issuer", "claimValidationRules", "claimMappings", "userValidationRules")
    let issuer = entry["issuer"]
    try issuer.allow("url", "discoveryURL", "certificateAuthority", "audiences", "audienceMatchPolicy")
    var discovery = try issuer["url"].httpsURL()
    discovery.path += (discovery.path.hasSuffix("/") ? "" : "/") + ".well-known/openid-configuration"
    if try !issuer["discoveryURL"].text().isEmpty { discovery = try issuer["discoveryURL"].httpsURL() }
    audiences = try issuer["audiences"].items().map { try $0.requiredText() }
    guard !audiences.isEmpty else { throw issuer["audiences"].error("is required") }
    _ = try issuer["audienceMatchPolicy"].choice(["MatchAny"], or: audiences.count == 1 ? "MatchAny" : nil)
    self.provider = try provider(
      OpenIDProvider.Address(
        issuer: try issuer["url"].text(), discovery: discovery,
        certificateAuthority: try issuer["certificateAuthority"].text()))
    self.algorithms = algorithms
    rules = try ClaimRules(entry)
  }

  /// The checks that need no key come first, as an unknown key costs the provider a request.
  package func user(of token: WebToken, now: Timestamp) async throws(AccessFailure) -> UserInfo {
    let claims = token.claims
    guard claims["iss"].string == url else { throw AccessFailure("the token is not from \(url)") }
    guard algorithms.contains(token.algorithm) else {
      throw AccessFailure("the algorithm \(quoted(token.algorithm)) is not one of \(Value(algorithms))")
    }
    guard !token.header.has("crit") else { throw AccessFailure("the token has critical header parameters") }
    guard (claims["aud"].string.map { [$0] } ?? claims["aud"].strings).contains(where: audiences.contains) else {
      throw AccessFailure("expected an audience of \(Value(audiences)), got \(claims["aud"])")
    }
    guard let end = token.time("exp") else { throw AccessFailure("the token has no expiry") }
    guard now < end else { throw AccessFailure("the token expired at \(end)") }
    guard claims["nbf"].isNull || token.time("nbf").map({ $0 <= now.adding(Limits.clockSkew) }) == true else {
      throw AccessFailure("the token is not valid yet: nbf is \(claims["nbf"])")
    }
    try await provider.checkSignature(of: token)
    return try rules.user(of: claims)
  }
}
