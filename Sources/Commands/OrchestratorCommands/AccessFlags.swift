import ArgumentParser

/// Sign-in, webhooks and service account tokens, by kube-apiserver's flags. `martlet apiserver` takes them for itself,
/// `martlet up` for the whole cluster. The API server checks their values.
public struct AccessFlags: ParsableArguments {
  @Option(help: "AuthenticationConfiguration: OpenID providers and claim rules. Reloaded when it changes.")
  var authenticationConfig: String?

  @Option(help: "https URL of the OpenID provider whose ID tokens are accepted.")
  var oidcIssuerUrl: String?

  @Option(help: "The audience that ID tokens must have.")
  var oidcClientId: String?

  @Option(help: "CA bundle (PEM) of the provider (default: the machine's CAs).")
  var oidcCaFile: String?

  @Option(help: "Claim that is the user name (default: sub).")
  var oidcUsernameClaim: String?

  @Option(help: "Prefix of user names; - for none (default: ISSUER#, or none for the claim email).")
  var oidcUsernamePrefix: String?

  @Option(help: "Claim that lists the user's groups.")
  var oidcGroupsClaim: String?

  @Option(help: "Prefix of group names.")
  var oidcGroupsPrefix: String?

  @Option(help: "KEY=VALUE that ID tokens must have; may be repeated.")
  var oidcRequiredClaim: [String] = []

  @Option(help: "Accepted signature algorithms, separated by commas (default: RS256).")
  var oidcSigningAlgs: [String] = []

  @Option(help: "Issuer URL of the web UI's OpenID provider, or 'none' (default: the first provider).")
  var uiOidcIssuerUrl: String?

  @Option(help: "The web UI's client ID (default: the provider's first audience).")
  var uiOidcClientId: String?

  @Option(help: "File with the web UI's client secret (default: a public client).")
  var uiOidcClientSecretFile: String?

  @Option(help: "Scopes that the web UI asks for (default: email,profile,groups,offline_access where offered).")
  var uiOidcScopes: [String] = []

  @Option(help: "Kubeconfig of a webhook that authenticates bearer tokens.")
  var authenticationTokenWebhookConfigFile: String?

  @Option(help: "TokenReview version for the token webhook: v1 or v1beta1 (default).")
  var authenticationTokenWebhookVersion: String?

  @Option(help: "How long the token webhook's responses are cached (default: 2m).")
  var authenticationTokenWebhookCacheTtl: String?

  @Option(help: "AuthorizationConfiguration: the authorizers in their order. Reloaded when it changes.")
  var authorizationConfig: String?

  @Option(help: "Authorizers in their order: RBAC, and optionally Node and Webhook (default: Node,RBAC).")
  var authorizationMode: [String] = []

  @Option(help: "Kubeconfig of the webhook in --authorization-mode.")
  var authorizationWebhookConfigFile: String?

  @Option(help: "SubjectAccessReview version for the authorization webhook: v1 or v1beta1 (default).")
  var authorizationWebhookVersion: String?

  @Option(help: "How long the authorization webhook's 'allowed' responses are cached (default: 5m).")
  var authorizationWebhookCacheAuthorizedTtl: String?

  @Option(help: "How long the authorization webhook's 'denied' responses are cached (default: 30s).")
  var authorizationWebhookCacheUnauthorizedTtl: String?

  @Option(help: "Policy (audit.k8s.io/v1) that says which requests are recorded.")
  var auditPolicyFile: String?

  @Option(help: "Kubeconfig of a webhook that receives audit events.")
  var auditWebhookConfigFile: String?

  @Option(help: "Only batch: requests never wait for the audit webhook.")
  var auditWebhookMode: String?

  @Option(help: "Maximum audit events that wait to be sent (default: 10000).")
  var auditWebhookBatchBufferSize: String?

  @Option(help: "Maximum audit events in one batch (default: 400).")
  var auditWebhookBatchMaxSize: String?

  @Option(help: "How long a batch waits to fill (default: 30s).")
  var auditWebhookBatchMaxWait: String?

  @Option(help: "Delay before the first retry of a failed batch (default: 10s).")
  var auditWebhookInitialBackoff: String?

  @Option(help: "Accepted audiences of service account tokens, separated by commas (default: the issuers).")
  var apiAudiences: [String] = []

  @Option(help: "Issuer URL of service account tokens. If repeated, tokens of all issuers are accepted.")
  var serviceAccountIssuer: [String] = []

  @Option(help: "Public URL of the keys that verify service account tokens, for the discovery document.")
  var serviceAccountJwksUri: String?

  public init() {}
}
