import KubeAPI
import RequestHandlers

/// `--authentication-config`, the `--oidc-…` and `--ui-oidc-…` flags, and the token webhook.
extension AccessReader {
  private static let mostIssuers: Int = 64

  func readAuthentication(into settings: inout AccessSettings) throws {
    var issuers: [TokenIssuer] = []
    try file("authentication-config") { text in
      let root = try Self.document(text, kind: "AuthenticationConfiguration")
      try root.allow("apiVersion", "kind", "jwt", "anonymous")
      issuers = try root["jwt"].items(atMost: Self.mostIssuers).map {
        try TokenIssuer($0, algorithms: WebKey.algorithms, provider: provider)
      }
      if !issuers.isEmpty, flags.keys.contains(where: { $0.hasPrefix("oidc-") }) {
        throw root["jwt"].error("can't be combined with the --oidc flags")
      }
      settings.anonymousPaths = try Self.anonymousPaths(root["anonymous"])
    }
    if flags["oidc-issuer-url"] != nil { issuers = [try issuerOfFlags()] }
    // A provider must not share the service account issuer, or a deleted service account's token would pass as an ID
    // token.
    var taken = Set(settings.tokens.issuers.isEmpty ? [ServiceAccountTokens.usualIssuer] : settings.tokens.issuers)
    for issuer in issuers where !taken.insert(issuer.url).inserted {
      throw ConfigurationError("the issuer \(issuer.url) is given twice, or is also the service account issuer")
    }
    if !issuers.isEmpty { settings.signIn = try signIn(issuers) }

    let prefix = "authentication-token-webhook-"
    let webhook = try endpoint(prefix + "config-file").map {
      TokenWebhook(
        endpoint: $0, version: try self[prefix + "version"].choice(["v1", "v1beta1"], or: "v1beta1"),
        cacheTime: try self[prefix + "cache-ttl"].duration(or: .seconds(120)))
    }
    if issuers.isEmpty, webhook == nil { return }
    settings.authenticator = ExternalAuthenticator(issuers: issuers, webhook: webhook, logger: context.logger)
  }

  private func provider(at address: OpenIDProvider.Address) throws -> OpenIDProvider {
    try context.providers.first { $0.address == address }
      ?? OpenIDProvider(address, proxy: context.proxy, logger: context.logger)
  }

  private static func anonymousPaths(_ field: ConfigurationField) throws -> Set<String>? {
    if field.value.isNull { return nil }
    try field.allow("enabled", "conditions")
    let paths = try field["conditions"].items().map { item in
      try item.allow("path")
      return try item["path"].requiredText()
    }
    if try field["enabled"].flag() == true { return paths.isEmpty ? nil : Set(paths) }
    guard paths.isEmpty else { throw field["conditions"].error("needs `enabled: true`") }
    return []
  }

  /// The flags stand for one entry of `jwt`.
  private func issuerOfFlags() throws -> TokenIssuer {
    _ = try self["oidc-issuer-url"].httpsURL()
    let url = try self["oidc-issuer-url"].text()
    let claim = values("oidc-username-claim").last ?? "sub"
    var prefix = try self["oidc-username-prefix"].text()
    if prefix.isEmpty, claim != "email" { prefix = url + "#" }
    let required = try values("oidc-required-claim").map { pair -> Value in
      let halves = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map { String($0).trimmed }
      guard halves.count == 2, !halves[0].isEmpty else { throw self["oidc-required-claim"].error("must be KEY=VALUE") }
      return ["claim": Value(halves[0]), "requiredValue": Value(halves[1])]
    }
    let bundle = try file("oidc-ca-file") { text in
      // An empty bundle would mean the machine's CAs.
      _ = try RemoteServer.tls(trusting: text + "\n")
      return text
    }
    let audience = try self["oidc-client-id"].requiredText()
    let issuer: Value = ["url": Value(url), "audiences": [Value(audience)], "certificateAuthority": Value(bundle)]
    let mappings: Value = [
      "username": ["claim": Value(claim), "prefix": Value(prefix == "-" ? "" : prefix)],
      "groups": ["claim": self["oidc-groups-claim"].value, "prefix": Value(try self["oidc-groups-prefix"].text())],
    ]
    let entry: Value = ["issuer": issuer, "claimMappings": mappings, "claimValidationRules": .array(required)]
    let algorithms = try list("oidc-signing-algs").map {
      try ConfigurationField(value: Value($0), path: "--oidc-signing-algs").choice(WebKey.algorithms)
    }
    return try TokenIssuer(
      ConfigurationField(value: entry, path: ""), algorithms: algorithms.isEmpty ? ["RS256"] : algorithms,
      provider: provider)
  }

  private func signIn(_ issuers: [TokenIssuer]) throws -> ProviderSignIn? {
    let url = try self["ui-oidc-issuer-url"].choice(issuers.map(\.url) + ["none"], or: issuers[0].url)
    guard let issuer = issuers.first(where: { $0.url == url }) else { return nil }
    return ProviderSignIn(
      issuer: issuer, clientID: try self["ui-oidc-client-id"].choice(issuer.audiences, or: issuer.audiences[0]),
      clientSecret: try file("ui-oidc-client-secret-file") { $0.trimmed } ?? "", scopes: list("ui-oidc-scopes"))
  }
}
