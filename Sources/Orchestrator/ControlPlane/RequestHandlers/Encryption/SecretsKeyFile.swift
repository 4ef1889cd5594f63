import HostEnvironment
import KubeAPI
import KubeYAML
import Primitives

/// The data directory's encryption configuration, as `martlet secrets-encrypt` changes it.
///
/// A key is first added for reading, and made the one that writes only when every server has it: servers of an earlier
/// release, and those with a file of their own, don't look for keys in the store. No key is ever taken away: backups
/// may need it.
public struct SecretsKeyFile: Sendable {
  public static let ciphers = EncryptionProvider.Cipher.allCases.map(\.rawValue)
  /// The gauge by which an API server says that it shares this file with the others.
  public static let sharingMetric: String = "martlet_encryption_config_shared"

  private let folder: KeyFolder
  /// The file's content as last read or written by this value; nil if there is no file.
  private var bytes: [UInt8]?
  private var document: Value
  private var configuration = EncryptionConfiguration()

  public var path: String { folder.path }
  /// The file's hash, as API servers report it in their metrics; empty if there is no file.
  public var hash: String { configuration.hash }
  public var encryptsSecrets: Bool { configuration.encryptsSecrets }
  /// The providers of Secrets, the one that writes first: `aescbc:key1`.
  public var providers: [String] { configuration.secretsProviders.map(\.name) }
  /// Whether this machine's API server has found the file equal to the store's copy. Only then is the next edit sure to
  /// be recognized as a local change.
  public var isPublished: Bool { bytes == nil || (try? folder.read())?.base?.hash == hash }

  public static func hash(of file: [UInt8]) -> String { EncryptionConfiguration.hash(of: file) }

  /// A configuration that writes as `later` does, and also reads all that was written under `earlier`.
  ///
  /// - Parameter earlier: nil where nothing was encrypted.
  /// - Returns: nil if `later` has no further key, or the two can't be combined.
  public static func merging(_ later: String, over earlier: String?) -> String? {
    func parse(_ text: String) -> (configuration: EncryptionConfiguration, document: Value)? {
      try? (EncryptionConfiguration(file: Array(text.utf8)), YAML.documents(in: Array(text.utf8))[0].value)
    }
    guard let new = parse(later), let old = earlier.map(parse) ?? (EncryptionConfiguration(), [:]),
      !old.configuration.readsAll(of: new.configuration)
    else { return nil }
    let oldRules: [Value] = old.document["resources"].elements
    var rules: [Value] = new.document["resources"].elements
    for index in rules.indices {
      let counterpart: Value? = oldRules.first { $0["resources"] == rules[index]["resources"] }
      // Without a rule for the same resources, any of the keys may have written them, or none.
      let needed: [Value] =
        counterpart?["providers"].elements ?? oldRules.flatMap { $0["providers"].elements } + [["identity": [:]]]
      for provider in needed where !rules[index]["providers"].elements.contains(provider) {
        rules[index]["providers"].append(provider)
      }
    }
    let unmatched: [Value] = oldRules.filter { rule in !rules.contains { $0["resources"] == rule["resources"] } }
    var document: Value = new.document
    document["resources"] = .array(rules + unmatched)
    let text: String = document == new.document ? later : YAML.text(of: document)
    return parse(text)?.configuration.readsAll(of: old.configuration) == true ? text : nil
  }

  /// Reads the file; it need not be there.
  public init(dataDirectory: String) throws {
    folder = KeyFolder(dataDirectory: dataDirectory)
    document = ["apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": []]
    do throws(ConfigurationError) {
      bytes = try folder.read().file
      if let bytes { configuration = try EncryptionConfiguration(file: bytes) }
    } catch {
      throw ConfigurationError("\(path)", cause: error)
    }
    if let bytes { document = try YAML.documents(in: bytes)[0].value }
  }

  /// Records that the file is a copy of unknown age, as from a join command: the store's configuration replaces it.
  public func markAsCopy() throws {
    if bytes != nil { try folder.setBase(KeyFolder.Version(generation: 0, hash: hash), after: folder.read()) }
  }

  /// The index of the entry whose first provider writes Secrets. It is the first match, since a valid file has no
  /// entries that a wildcard masks.
  private var rule: Int? {
    document["resources"].elements.firstIndex { entry in
      entry["resources"].strings.contains { ["secrets", "secrets.", "*.", "*.*"].contains($0) }
    }
  }

  /// Writes the file with a new random key as the last provider of Secrets: it reads, and doesn't write yet.
  public mutating func addKey(named name: String, cipher: String) throws {
    if rule == nil {
      let identity: Value = ["identity": [:]]
      let entry: Value = ["resources": ["secrets"], "providers": [identity]]
      document["resources"].append(entry)
    }
    let secret = Base64.encode((0..<32).map { _ in UInt8.random(in: .min ... .max, using: &HostRandom.source) })
    let key: Value = ["name": Value(name), "secret": Value(secret)]
    try changeProviders { $0.append([cipher: ["keys": [key]]]) }
  }

  /// Writes the file with `identity` as the last provider of Secrets.
  public mutating func addIdentity() throws {
    try changeProviders { $0 = $0.filter { $0["identity"].isNull } + [["identity": [:]]] }
  }

  /// Writes the file with the last provider of Secrets as the first.
  public mutating func promoteLastKey() throws { try changeProviders { $0.insert($0.removeLast(), at: 0) } }

  private mutating func changeProviders(_ change: (inout [Value]) -> Void) throws {
    guard let rule else { throw ConfigurationError("\(path) has no entry for secrets") }
    var entries = document["resources"].elements
    var providers = entries[rule]["providers"].elements
    change(&providers)
    entries[rule]["providers"] = .array(providers)
    document["resources"] = .array(entries)
    let text = Array(YAML.text(of: document).utf8)
    let changed = try EncryptionConfiguration(file: text)
    // Another command's key may be in use already.
    guard try folder.replaceFile(by: text, base: nil, if: { [bytes] in $0.file == bytes }) else {
      throw ConfigurationError("another process changed \(path); try again")
    }
    bytes = text
    configuration = changed
  }
}
