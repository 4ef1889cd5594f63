import RequestHandlers

/// What the flags of ``AccessOptions`` and their files say, ready for use.
struct AccessSettings: Sendable {
  /// Nil without providers and without a token webhook.
  var authenticator: ExternalAuthenticator?
  var signIn: ProviderSignIn?
  /// The only paths that requests without credentials may have; nil for all.
  var anonymousPaths: Set<String>?
  /// Nil without webhooks, where the order doesn't matter.
  var authorizers: [AuthorizerChain.Link]?
  /// Nil where no flag says.
  var authorizesNodes: Bool?
  var auditPolicy: AuditPolicy?
  var auditWebhook: AuditWebhook.Settings?
  var tokens: ServiceAccountTokens.Options = ServiceAccountTokens.Options()
}
