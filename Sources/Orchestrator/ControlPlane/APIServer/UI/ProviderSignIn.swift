import Crypto
import Foundation
import HTTP1Client
import KubeAPI
import PKI
import Primitives
import RequestHandlers

/// Signs a browser in at an OpenID provider: the authorization code flow with PKCE.
///
/// The tab keeps the state and the verifier, so any API server can finish what another began. The server redeems the
/// code, so the page never sees a token or the client's secret.
/// Source: OpenID Connect Core 1.0, sections 3.1 and 12; RFC 7636.
struct ProviderSignIn: Sendable {
  /// The default scopes. Each is requested if the provider lists it as supported.
  private static let usualScopes: [String] = ["email", "profile", "groups", "offline_access"]

  let issuer: TokenIssuer
  let clientID: String
  /// Empty for a public client.
  let clientSecret: String
  /// Empty for the usual ones.
  let scopes: [String]

  /// - Parameter page: the URL that the provider sends the browser back to.
  /// - Returns: the `url` to go to, and the `state` and `verifier` for the tab to keep.
  func begin(from page: String) async throws(AccessFailure) -> Value {
    let discovery = try await issuer.provider.discovery()
    let url = try OpenIDProvider.endpoint("authorization_endpoint", in: discovery)
    let (state, verifier) = (WebSessions.random(), WebSessions.random() + WebSessions.random())
    let offered = discovery.find("scopes_supported")?.strings ?? ["email", "profile"]
    let wanted = scopes.isEmpty ? Self.usualScopes.filter(offered.contains) : scopes.filter { $0 != "openid" }
    let query = Self.form([
      "response_type": "code", "client_id": clientID, "redirect_uri": page, "state": state,
      "scope": (["openid"] + wanted).joined(separator: " "), "nonce": Self.hash("nonce \(verifier)"),
      "code_challenge": Self.hash(verifier), "code_challenge_method": "S256",
    ])
    let address = "\(url)\(url.path.contains("?") ? "&" : "?")\(query)"
    return ["url": Value(address), "state": Value(state), "verifier": Value(verifier)]
  }

  /// The nonce ties the token to the verifier, also at a provider that ignores PKCE.
  func redeem(
    code: String, verifier: String, from page: String, now: Timestamp
  ) async throws(AccessFailure) -> WebSessions.Grant {
    let fields = ["grant_type": "authorization_code", "code": code, "code_verifier": verifier, "redirect_uri": page]
    return try await grant(fields, withClaim: "nonce", Value(Self.hash("nonce \(verifier)")), now: now)
  }

  func renew(_ old: String, by refreshToken: String, now: Timestamp) async throws(AccessFailure) -> WebSessions.Grant {
    // The settings may name another provider by now, which must not get this one's refresh token.
    guard let claims = WebToken(old)?.claims, claims["iss"].string == issuer.url else {
      throw AccessFailure("the session is from another provider")
    }
    let fields = ["grant_type": "refresh_token", "refresh_token": refreshToken]
    return try await grant(fields, withClaim: "sub", claims["sub"], now: now)
  }

  private func grant(
    _ fields: [String: String], withClaim name: String, _ expected: Value, now: Timestamp
  ) async throws(AccessFailure) -> WebSessions.Grant {
    let discovery = try await issuer.provider.discovery()
    let methods = discovery["token_endpoint_auth_methods_supported"].strings
    var (fields, authorization) = (fields, String?.none)
    if !clientSecret.isEmpty, methods.isEmpty || methods.contains("client_secret_basic") {
      let login = "\(PercentEncoding.encode(clientID)):\(PercentEncoding.encode(clientSecret))"
      authorization = "Basic \(Base64.encode(login.utf8))"
    } else {
      fields["client_id"] = clientID
      if !clientSecret.isEmpty { fields["client_secret"] = clientSecret }
    }
    let answer = try await issuer.provider.server.call(
      try OpenIDProvider.endpoint("token_endpoint", in: discovery), body: Array(Self.form(fields).utf8),
      type: "application/x-www-form-urlencoded", authorization: authorization, timeout: OpenIDProvider.Limits.timeout)
    guard let text = answer["id_token"].string, let token = WebToken(text) else {
      throw AccessFailure("the provider sent no ID token")
    }
    let user = try await issuer.user(of: token, now: now)
    guard token.claims[name] == expected else {
      throw AccessFailure("the ID token's \(name) belongs to another sign-in")
    }
    let life = min(token.time("exp") ?? now, now.adding(WebSessions.Limits.session)).since(now)
    let renewal = (answer["refresh_token"].string ?? fields["refresh_token"]).map {
      WebSessions.Renewal(refreshToken: $0, due: now.adding(life * 3 / 4))
    }
    return WebSessions.Grant(user: user.authenticated, token: text, renewal: renewal)
  }

  private static func hash(_ text: String) -> String { Base64URL.encode(Data(SHA256.hash(data: Data(text.utf8)))) }

  private static func form(_ fields: [String: String]) -> String {
    fields.map { "\($0)=\(PercentEncoding.encode($1))" }.sorted().joined(separator: "&")
  }
}
