import HTTP1Client
import KubeAPI
import Logging
import Primitives
import RequestHandlers
import TextFiles

/// Builds ``AccessSettings`` from flags. It reads each file that a flag has no copy of yet, and keeps the copy.
///
/// An unused flag is an error: either the flag that it depends on is missing, or it is from a later release.
final class AccessReader {
  struct Context: Sendable {
    var proxy: RemoteServer.ProxyChoice = { _ in nil }
    /// The providers already in use, whose keys have been fetched.
    var providers: [OpenIDProvider] = []
    let logger: Logger
  }

  static let unsetFlag: String = "unset-access"
  static let algorithmFlag: String = "service-account-signing-algorithm"

  let context: Context
  private(set) var flags: [String: AccessFlag]
  private var used: Set<String> = []

  init(copies flags: [String: AccessFlag], context: Context) { (self.flags, self.context) = (flags, context) }

  convenience init(_ flags: AccessOptions.Flags, context: Context) {
    self.init(copies: flags.mapValues { AccessFlag(values: $0) }, context: context)
  }

  func read() throws -> AccessSettings {
    var settings = AccessSettings()
    try readTokens(into: &settings.tokens)
    try readAuthentication(into: &settings)
    try readAuthorization(into: &settings)
    try readAudit(into: &settings)
    guard let idle = flags.keys.filter({ !used.contains($0) }).min() else { return settings }
    let needs: String =
      switch AccessGroup(flag: idle) {
      case .oidc: idle.hasPrefix("ui-") ? "an OpenID provider" : "--oidc-issuer-url"
      case .tokenWebhook: "--authentication-token-webhook-config-file"
      case .authorization: "Webhook in --authorization-mode"
      case .audit: "--audit-webhook-config-file"
      default: "a later release"
      }
    throw ConfigurationError("--\(idle) has no effect without \(needs)")
  }

  /// Checks flags that are meant for all servers of `martlet up`, and returns them with their files.
  func readShared() throws -> [String: AccessFlag] {
    for name in list(Self.unsetFlag) {
      _ = try ConfigurationField(value: Value(name), path: "--\(Self.unsetFlag)")
        .choice(AccessGroup.allCases.map(\.rawValue) + ["all"])
    }
    let settings = try read()
    if settings.authorizesNodes == false { throw ConfigurationError("the authorizers must include Node") }
    if settings.auditPolicy != nil, settings.auditWebhook == nil {
      throw ConfigurationError(
        "--audit-policy-file needs --audit-webhook-config-file; for a log file on this machine, use --extra-config "
          + "apiserver.audit-policy-file=FILE and apiserver.audit-log-path=FILE")
    }
    return flags
  }

  // MARK: Flags and files

  func values(_ flag: String) -> [String] {
    used.insert(flag)
    return flags[flag]?.values ?? []
  }

  func list(_ flag: String) -> [String] { values(flag).flatMap(\.commaSeparated) }

  subscript(flag: String) -> ConfigurationField {
    ConfigurationField(value: Value(values(flag).last), path: "--" + flag)
  }

  func text(ofFile path: String, for flag: String) throws -> String {
    if let copy = flags[flag]?.files[path] { return copy }
    let text = try TextFile.read(path, limit: ConfigurationField.Limits.fileBytes)
    flags[flag]?.files[path] = text
    return text
  }

  /// Parses the file that a flag names; errors name both. Nil without the flag.
  func file<Content>(_ flag: String, _ parse: (_ text: String) throws -> Content) throws -> Content? {
    guard let path = values(flag).last else { return nil }
    do { return try parse(try text(ofFile: path, for: flag)) } catch let error as TextFile.Failure
      where flags[flag]?.files[path] == nil
    {
      throw ConfigurationError("--\(flag) \(error.path): \(error.reason)")
    } catch {
      throw ConfigurationError("--\(flag) \(path)", cause: error)
    }
  }

  func endpoint(_ flag: String) throws -> WebhookEndpoint? {
    try file(flag) { _ in try endpoint(try self[flag].text(), for: flag) }
  }

  private func endpoint(_ path: String, for flag: String) throws -> WebhookEndpoint {
    try WebhookEndpoint(kubeconfig: path, read: { try text(ofFile: $0, for: flag) }, proxy: context.proxy)
  }

  /// The three versions of these kinds have the same fields.
  static func document(_ text: String, kind: String) throws -> ConfigurationField {
    func root(_ version: String) throws -> ConfigurationField {
      try ConfigurationField.root(of: Array(text.utf8), kind: kind, apiVersion: "apiserver.config.k8s.io/\(version)")
    }
    return try (try? root("v1alpha1")) ?? (try? root("v1beta1")) ?? root("v1")
  }

  // MARK: Groups

  private func readTokens(into options: inout ServiceAccountTokens.Options) throws {
    options.issuers = values("service-account-issuer")
    if options.issuers.contains("") { throw ConfigurationError("--service-account-issuer is empty") }
    options.audiences = list("api-audiences")
    options.keysURL = values("service-account-jwks-uri").last
    if let url = options.keysURL, HTTPTarget(url)?.isSecure != true {
      throw ConfigurationError("--service-account-jwks-uri must be an https URL")
    }
    options.signsWithSharedKey = try self[Self.algorithmFlag].choice(["ES256", "RS256"], or: "ES256") == "RS256"
  }

  private func readAuthorization(into settings: inout AccessSettings) throws {
    let modes = list("authorization-mode")
    let listed = try file("authorization-config") { text in
      if flags.keys.count(where: { AccessGroup(flag: $0) == .authorization }) > 1 {
        throw ConfigurationError("it can't be combined with --authorization-mode or the --authorization-webhook flags")
      }
      return try authorizers(in: try Self.document(text, kind: "AuthorizationConfiguration"))
    }
    if listed == nil, flags["authorization-mode"] == nil { return }
    let links = try listed ?? modes.compactMap(authorizer)
    var hasRoles = false
    settings.authorizesNodes = false
    for link in links {
      switch link {
      case .node: settings.authorizesNodes = true
      case .roles: hasRoles = true
      case .webhook: settings.authorizers = links
      }
    }
    if !hasRoles {
      throw ConfigurationError("--authorization-\(listed == nil ? "mode" : "config"): RBAC can't be disabled")
    }
  }

  private func authorizer(mode: String) throws -> AuthorizerChain.Link? {
    switch mode {
    case "Node": return .node
    case "RBAC": return .roles
    // Skipping this mode is safe: it denies nothing, so leaving it out lets nobody in.
    case "AlwaysAllow": return nil
    case "Webhook":
      let (prefix, usual) = ("authorization-webhook-", AuthorizationWebhook.Limits.self)
      guard let endpoint = try endpoint(prefix + "config-file") else {
        throw ConfigurationError("--authorization-mode: Webhook needs --\(prefix)config-file")
      }
      return .webhook(
        AuthorizationWebhook(
          endpoint: endpoint, version: try self[prefix + "version"].choice(["v1", "v1beta1"], or: "v1beta1"),
          allowedTime: try self[prefix + "cache-authorized-ttl"].duration(or: usual.allowedTime),
          refusedTime: try self[prefix + "cache-unauthorized-ttl"].duration(or: usual.refusedTime)))
    default: throw ConfigurationError("--authorization-mode: \(mode) is not supported; use Node, RBAC and Webhook")
    }
  }

  private func authorizers(in root: ConfigurationField) throws -> [AuthorizerChain.Link] {
    try root.allow("apiVersion", "kind", "authorizers")
    var names: Set<String> = []
    return try root["authorizers"].items().compactMap { item in
      let type = try item["type"].choice(["Node", "RBAC", "Webhook"])
      try type == "Webhook" ? item.allow("type", "name", "webhook") : item.allow("type", "name")
      guard names.insert(try item["name"].requiredText()).inserted else { throw item["name"].error("is given twice") }
      guard type == "Webhook" else { return try authorizer(mode: type) }
      return .webhook(
        try AuthorizationWebhook(item["webhook"]) { path in
          do { return try endpoint(path, for: "authorization-config") } catch {
            throw ConfigurationError("the kubeConfigFile of \(item.path)", cause: error)
          }
        })
    }
  }

  private func readAudit(into settings: inout AccessSettings) throws {
    settings.auditPolicy = try file("audit-policy-file") { try AuditPolicy(file: Array($0.utf8)) }
    let prefix = "audit-webhook-"
    guard let endpoint = try endpoint(prefix + "config-file") else { return }
    if settings.auditPolicy == nil { throw ConfigurationError("--\(prefix)config-file needs --audit-policy-file") }
    _ = try self[prefix + "mode"].choice(["batch"], or: "batch")
    func count(_ name: String, or usual: Int) throws -> Int {
      guard let text = values(prefix + name).last else { return usual }
      guard let count = Int(text), count > 0 else { throw self[prefix + name].error("must be a number above 0") }
      return count
    }
    settings.auditWebhook = AuditWebhook.Settings(
      endpoint: endpoint, bufferEvents: try count("batch-buffer-size", or: 10_000),
      batchEvents: try count("batch-max-size", or: 400),
      batchWait: try self[prefix + "batch-max-wait"].duration(or: .seconds(30)),
      initialBackoff: try self[prefix + "initial-backoff"].duration(or: .seconds(10)))
  }
}
