import Crypto
import KubeAPI
import KubeKinds
import KubeSchema

/// Which resources are stored by which providers: Kubernetes' `EncryptionConfiguration`.
///
/// A resource's first provider writes, and all of them read. A value that another one has read is stale.
/// Source: Kubernetes, "Encrypting Confidential Data at Rest".
package struct EncryptionConfiguration: Sendable {
  /// What a stored value holds.
  enum Reading: Equatable {
    case value([UInt8], isStale: Bool)
    case undecryptable(why: String)
  }

  /// By resource; `*` stands for every resource, and for every group.
  private var providers: [GroupResource: [EncryptionProvider]] = [:]
  /// The hash of the file, as `sha256:…`; empty if there is no file.
  package private(set) var hash = ""

  private static let everything = GroupResource(group: "*", resource: "*")

  /// The built-in resources by their storage prefix. Events of both groups lie in one place, as core events.
  private static let builtIn: [String: GroupResource] = Dictionary(
    Scheme.builtIn.resources.filter(\.isStored).map { ($0.storageKeyPrefix(), $0.groupResource) }
  ) { first, second in second.group.isEmpty ? second : first }

  /// Everything in the clear.
  package init() {}

  var isEmpty: Bool { providers.isEmpty }

  var secretsProviders: [EncryptionProvider] { providers(of: GroupResource(group: "", resource: "secrets")) ?? [] }

  /// Whether new Secrets are encrypted.
  var encryptsSecrets: Bool {
    guard case .key? = secretsProviders.first else { return false }
    return true
  }

  /// The provider that writes each resource, for the log: `secrets=aescbc:key1`.
  var summary: String {
    providers.map { "\(Self.text(of: $0.key))=\($0.value[0].name)" }.sorted().joined(separator: ",")
  }

  /// Whether this configuration has every provider that `other` has, for the same resources.
  func readsAll(of other: EncryptionConfiguration) -> Bool {
    other.providers.allSatisfy { resource, wanted in
      wanted.allSatisfy((providers(of: resource) ?? [.identity]).contains)
    }
  }

  // MARK: Values

  /// Whether a rule names the object at a key.
  func covers(_ key: [UInt8]) -> Bool { providers(at: key) != nil }

  func encrypt(_ value: [UInt8], at key: [UInt8]) throws -> [UInt8] {
    try providers(at: key)?.first?.encrypt(value, at: key) ?? value
  }

  func read(_ stored: [UInt8], at key: [UInt8]) -> Reading {
    let providers = self.providers(at: key) ?? [.identity]
    for (position, provider) in providers.enumerated() {
      if let value = provider.decrypt(stored, at: key) { return .value(value, isStale: position > 0) }
    }
    let name = EncryptionProvider.name(in: stored)
    if name == "identity" {
      return .undecryptable(
        why: "it is not encrypted, and the encryption configuration has no identity provider for its resource")
    }
    if providers.contains(where: { $0.recognizes(stored) }) {
      return .undecryptable(
        why: "the object is corrupt, or the configured key \(name) is not the key that encrypted it")
    }
    return .undecryptable(
      why: "it was written with the key \(name), "
        + (isEmpty
          ? "and this server has no --encryption-provider-config"
          : "which the encryption configuration doesn't have for its resource"))
  }

  private func providers(at key: [UInt8]) -> [EncryptionProvider]? {
    guard !isEmpty, let prefix = Scheme.builtIn.storage.prefix(of: String(decoding: key, as: UTF8.self)) else {
      return nil
    }
    if let resource = Self.builtIn[prefix] { return providers(of: resource) }
    // A custom resource: /registry/GROUP/PLURAL/.
    let parts = prefix.split(separator: "/")
    guard parts.count == 3 else { return nil }
    return providers(of: GroupResource(group: String(parts[1]), resource: String(parts[2])))
  }

  private func providers(of resource: GroupResource) -> [EncryptionProvider]? {
    providers[resource] ?? providers[GroupResource(group: resource.group, resource: "*")] ?? providers[Self.everything]
  }

  // MARK: The file

  /// - Throws: what is wrong and where, without any secret.
  package init(file: [UInt8]) throws(ConfigurationError) {
    let root = try ConfigurationField.root(
      of: file, kind: "EncryptionConfiguration", apiVersion: "apiserver.config.k8s.io/v1")
    try root.allow("kind", "apiVersion", "resources")
    let rules = try root["resources"].items()
    guard !rules.isEmpty else { throw root["resources"].error("at least one entry is required") }
    for rule in rules { try add(rule) }
    hash = Self.hash(of: file)
  }

  static func hash(of file: [UInt8]) -> String {
    "sha256:" + SHA256.hash(data: file).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }

  private mutating func add(_ rule: ConfigurationField) throws(ConfigurationError) {
    try rule.allow("resources", "providers")
    var own: [EncryptionProvider] = []
    for entry in try rule["providers"].items() { own += try Self.providers(in: entry) }
    guard !own.isEmpty else { throw rule["providers"].error("at least one provider is required") }
    var named: [GroupResource] = []
    for entry in try rule["resources"].items() {
      let resource = try Self.resource(in: entry)
      if let other = named.first(where: { Self.includes($0, resource) || Self.includes(resource, $0) }) {
        throw entry.error("\(quoted(Self.text(of: resource))) overlaps \(quoted(Self.text(of: other))) in one list")
      }
      if let wildcard = providers.keys.first(where: { $0.resource == "*" && Self.includes($0, resource) }) {
        throw entry.error(
          "resource \(quoted(Self.text(of: resource))) is masked by earlier rule \(quoted(Self.text(of: wildcard)))")
      }
      named.append(resource)
    }
    guard !named.isEmpty else { throw rule["resources"].error("at least one resource is required") }
    for resource in named { providers[resource, default: []] += own }
  }

  private static func includes(_ pattern: GroupResource, _ other: GroupResource) -> Bool {
    pattern == everything || pattern == other || (pattern.resource == "*" && pattern.group == other.group)
  }

  private static func text(of resource: GroupResource) -> String {
    resource.group.isEmpty && resource.resource != "*" ? resource.resource : "\(resource.resource).\(resource.group)"
  }

  private static func resource(in entry: ConfigurationField) throws(ConfigurationError) -> GroupResource {
    let text = try entry.text()
    let parts = text.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
    let resource = GroupResource(group: parts.count > 1 ? parts[1] : "", resource: parts[0])
    if text == "*" { throw entry.error("write '*.' for the core group, or '*.*' for all resources") }
    if resource.resource.isEmpty || text != text.lowercased() || text.contains(where: { " /,".contains($0) }) {
      throw entry.error("\(quoted(text)) is not a resource name such as secrets or deployments.apps")
    }
    if resource.group == "*", resource.resource != "*" {
      throw entry.error("\(quoted(text)): the group '*' is allowed only in '*.*'")
    }
    if resource.group == "events.k8s.io" { throw entry.error("\(quoted(text)) are stored as 'events': use that name") }
    // The core group has no custom resources: such a rule would never encrypt anything.
    if resource.group.isEmpty, resource.resource != "*", Scheme.builtIn.resource(resource) == nil {
      throw entry.error("the core group has no resource \(quoted(text)); add the group, as in deployments.apps")
    }
    return resource
  }

  private static func providers(in entry: ConfigurationField) throws(ConfigurationError) -> [EncryptionProvider] {
    try entry.allow("identity", "aescbc", "aesgcm", "secretbox", "kms")
    let given = entry.value.members.filter { !$0.value.isNull }.map(\.key)
    guard given.count == 1 else {
      throw entry.error("must be exactly one of aescbc, aesgcm, secretbox and `identity: {}`")
    }
    let settings = entry[given[0]]
    if given[0] == "kms" { throw settings.error("KMS plugins are not supported; use aescbc, aesgcm or secretbox") }
    guard let cipher = EncryptionProvider.Cipher(rawValue: given[0]) else {
      try settings.allow()
      return [.identity]
    }
    try settings.allow("keys")
    var keys: [EncryptionProvider] = []
    for key in try settings["keys"].items() {
      try key.allow("name", "secret")
      let name = try key["name"].text()
      guard !name.isEmpty else { throw key["name"].error("is required") }
      guard let secret = Base64.decode(try key["secret"].text().filter { !$0.isNewline }) else {
        throw key["secret"].error("must be base64")
      }
      guard cipher.keyLengths.contains(secret.count) else {
        let lengths = cipher.keyLengths.map { "\($0)" }.joined(separator: ", ")
        throw key["secret"].error("has \(secret.count) bytes; \(cipher.rawValue) takes \(lengths)")
      }
      keys.append(.key(cipher, name: name, secret: secret))
    }
    guard !keys.isEmpty else { throw settings["keys"].error("at least one key is required") }
    return keys
  }
}
