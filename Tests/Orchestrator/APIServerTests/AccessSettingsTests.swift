import Logging
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite struct AccessSettingsTests {
  private static let kubeconfig: String = "clusters: [{cluster: {server: 'https://hook.invalid/review'}}]"
  private static let issuer: String = "issuer: {url: 'https://id.invalid', audiences: [a]}"
  private static let mapping: String = "claimMappings: {username: {claim: sub, prefix: ''}}"

  /// - Parameter words: `FLAG=VALUE`. The files `file` and `hook` exist.
  private func flags(_ words: String, file: String = "") -> [String: AccessFlag] {
    var flags: [String: AccessFlag] = [:]
    for pair in words.split(separator: " ").map({ $0.split(separator: "=").map(String.init) }) {
      flags[pair[0]] = AccessFlag(values: [pair[1]], files: ["file": file, "hook": Self.kubeconfig])
    }
    return flags
  }

  private func expectRefusal(_ words: String, file: String = "", _ reason: String) {
    let reader = AccessReader(copies: flags(words, file: file), context: .init(logger: Logger(label: "test")))
    let message = #expect(throws: ConfigurationError.self, "\(reason)") { try reader.readShared() }?.description ?? ""
    #expect(message.contains(reason), "\(message)")
  }

  @Test func flagsThatWouldNotWorkAreRefused() {
    let oidc = "oidc-issuer-url=https://id.invalid oidc-client-id=a"
    expectRefusal("oidc-issuer-url=http://id.invalid", "--oidc-issuer-url: must be an https URL")
    expectRefusal("oidc-issuer-url=https://id.invalid", "--oidc-client-id: is required")
    expectRefusal("oidc-client-id=a", "no effect without --oidc-issuer-url")
    expectRefusal("\(oidc) oidc-signing-algs=RS256,none", "--oidc-signing-algs: must be RS256 or")
    expectRefusal("\(oidc) oidc-ca-file=file", "has no certificate")
    expectRefusal("\(oidc) oidc-required-claim=site", "must be KEY=VALUE")
    expectRefusal("\(oidc) ui-oidc-client-id=b", "--ui-oidc-client-id: must be a")
    expectRefusal("\(oidc) service-account-issuer=https://id.invalid", "also the service account issuer")
    expectRefusal("authorization-webhook-config-file=hook", "no effect without Webhook in --authorization-mode")
    expectRefusal("authorization-mode=Node,Webhook authorization-webhook-config-file=hook", "RBAC can't be disabled")
    expectRefusal("authorization-mode=RBAC", "must include Node")
    expectRefusal("authorization-mode=RBAC authorization-config=file", "can't be combined with --authorization-mode")
    expectRefusal("audit-webhook-config-file=hook", "needs --audit-policy-file")
    expectRefusal(
      "audit-webhook-config-file=hook audit-policy-file=file audit-webhook-mode=blocking-strict",
      file: "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]", "must be batch")
    expectRefusal(
      "authentication-token-webhook-config-file=file", file: "\(Self.kubeconfig)\nusers: [{user: {exec: {}}}]",
      "user: unknown field")
    expectRefusal("service-account-jwks-uri=http://keys.invalid", "must be an https URL")
    expectRefusal("unset-access=everything", "--unset-access: must be oidc or")
  }

  @Test func mistakesInAFileAreNamed() {
    let (issuer, usual) = (Self.issuer, "\(Self.issuer), \(Self.mapping)")
    let entries: [(String, String)] = [
      (issuer, "jwt[0].claimMappings.username: needs a claim"),
      ("\(usual), claimValidationRule: []", "jwt[0]: unknown field"),
      ("\(usual)}, {\(usual)", "is given twice"),
      ("\(issuer), claimMappings: {username: {claim: sub}}", "prefix: is required"),
      ("\(issuer), claimMappings: {username: {expression: claims.email}}", "must check claims.email_verified"),
      ("\(usual), userValidationRules: [{expression: user.name == 'a'}]", "compilation failed"),
      ("\(usual), userValidationRules: [{expression: user.uid}]", "must evaluate to bool"),
      ("\(usual), claimValidationRules: [{claim: a, expression: 'false'}]", "unknown field"),
      ("issuer: {url: 'https://id.invalid', audiences: [a, b]}", "audienceMatchPolicy: must be MatchAny"),
      ("\(usual.dropLast()), extra: [{key: authentication.kubernetes.io/pod-name}]}", "are reserved"),
    ]
    for (entry, reason) in entries {
      let file = "apiVersion: apiserver.config.k8s.io/v1beta1\nkind: AuthenticationConfiguration\njwt: [{\(entry)}]"
      expectRefusal("authentication-config=file", file: file, reason)
    }
  }

  @Test func theRecordChangesByGroupsAndKeepsItsKey() throws {
    var record = AccessRecord()
    try record.take(flags("oidc-client-id=a authorization-config=file service-account-signing-algorithm=RS256"))
    let key = try #require(record.rsaKey)
    try record.take(flags("authentication-config=file unset-access=service-accounts"))
    #expect(record.flags.keys.sorted() == ["authentication-config", "authorization-config"])

    let setting = try AccessSetting(tokenKey: ServiceAccountTokens.newKey())
    let stored = try setting.encode(record)
    #expect(try setting.decode(stored) == record)
    let stranger = try AccessSetting(tokenKey: ServiceAccountTokens.newKey())
    #expect(throws: ConfigurationError.self) { try stranger.decode(stored) }

    try record.take(flags("unset-access=all"))
    #expect(record == AccessRecord(rsaKey: key))
  }
}
