import KubeYAML
import Linux

/// What a `registries.yaml` says. Source: K3s documentation, "Private Registry Configuration".
struct RegistriesFile {
  struct Mirror {
    var endpoints: [RegistryEndpoint] = []
    var rewrites: [RepositoryRewrite] = []

    /// A repository's name at the endpoints, by the first rule that matches it.
    func rewritten(_ repository: String) throws -> String {
      for rewrite in rewrites {
        if let result = try rewrite.apply(to: repository) { return result }
      }
      return repository
    }
  }

  struct Config {
    var credential: RegistryCredential?
    var tls = RegistryTLS()
  }

  /// The keys of `mirrors` and `configs` are ``RegistryEndpoint/canonical(_:)`` names, or `*`.
  var mirrors: [String: Mirror] = [:]
  var configs: [String: Config] = [:]

  init() {}

  init(text: String, directory: String) throws {
    let root = ConfigurationValue(value: try YAML.document(in: Array(text.utf8), scalars: .text), directory: directory)
    try root.allow(["mirrors", "configs", "auths"])
    for (key, entry) in try root["mirrors"].entries() {
      mirrors[RegistryEndpoint.canonical(key)] = try Self.mirror(entry)
    }
    for (key, entry) in try root["configs"].entries() {
      try entry.allow(["auth", "tls"])
      let name = RegistryEndpoint.canonical(key)
      configs[name] = Config(credential: try Self.credential(entry["auth"], name), tls: try Self.tls(entry["tls"]))
    }
    // `auths` is the legacy section for credentials.
    for (key, entry) in try root["auths"].entries() {
      let name = RegistryEndpoint.canonical(key)
      let credential = try Self.credential(entry, name)
      if configs[name]?.credential == nil { configs[name, default: Config()].credential = credential }
    }
  }

  private static func mirror(_ entry: ConfigurationValue) throws -> Mirror {
    try entry.allow(["endpoint", "rewrite"])
    var mirror = Mirror(endpoints: try entry["endpoint"].elements.map { try $0.endpoint($0.text()) })
    for (pattern, template) in try entry["rewrite"].entries() {
      guard let rewrite = RepositoryRewrite(pattern: pattern, template: try template.text() ?? "") else {
        throw template.fault("is not a valid regular expression")
      }
      mirror.rewrites.append(rewrite)
    }
    return mirror
  }

  private static func credential(_ entry: ConfigurationValue, _ place: String) throws -> RegistryCredential? {
    try entry.allow(["username", "password", "auth", "identity_token", "token"])
    let none = RegistryCredential(place: place, user: "", password: "")
    var credential = none
    if let encoded = try entry["auth"].text() {
      guard let decoded = RegistryCredential(place: place, encoded: encoded.trimmingSpace) else {
        throw entry["auth"].fault("must be USERNAME:PASSWORD in base64")
      }
      credential = decoded
    }
    if let user = try entry["username"].text() { credential.user = user }
    if let password = try entry["password"].text() { credential.password = password }
    credential.identityToken = try entry["identity_token"].text()?.trimmingSpace
    credential.token = try entry["token"].text()?.trimmingSpace
    if let token = credential.token, !RegistryCredential.isToken(token) {
      throw entry["token"].fault("must be printable ASCII without spaces")
    }
    return credential == none ? nil : credential
  }

  private static func tls(_ entry: ConfigurationValue) throws -> RegistryTLS {
    try entry.allow(["ca_file", "cert_file", "key_file", "insecure_skip_verify"])
    let tls = RegistryTLS(
      authorities: [try entry["ca_file"].path()].compactMap { $0 }, clientCertificate: try entry["cert_file"].path(),
      clientKey: try entry["key_file"].path(), skipsVerification: try entry["insecure_skip_verify"].flag())
    if tls.clientKey != nil, tls.clientCertificate == nil { throw entry.fault("has a key_file but no cert_file") }
    return tls
  }
}
