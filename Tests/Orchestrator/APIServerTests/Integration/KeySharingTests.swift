import EtcdTransport
import Foundation
import KubeAPI
import KubeClient
import Logging
import Primitives
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("Encryption keys of several machines", .timeLimit(.minutes(2)), .needs("curl"))
struct KeySharingTests {
  /// One API server's keys and store. Nothing runs: it hears of no change unless the test lets it, as if it lagged.
  private struct Machine {
    let directory: TemporaryDirectory
    let store: EncryptedStore

    init(_ directory: TemporaryDirectory, _ backend: MemoryStore) throws {
      self.directory = directory
      let configuration = KubeAPIServer.Configuration(dataDirectory: directory.path, storeEndpoints: [])
      let file = EncryptionFile(configuration, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
      store = EncryptedStore(
        backend, keys: try file.load(sharedIn: backend, pki: ClusterPKI(directory: directory.path)))
    }

    var file: SecretsKeyFile { get throws { try SecretsKeyFile(dataDirectory: directory.path) } }
    var copies: [String] {
      get throws {
        try FileManager.default.contentsOfDirectory(atPath: directory.path + "/pki").filter {
          $0.contains(".replaced-")
        }
      }
    }

    func reconcile() async throws { try await store.keys.reconcile(isStarting: false) }

    func rotate(to name: String) async throws {
      var file = try file
      try file.addKey(named: name, cipher: "aesgcm")
      try file.promoteLastKey()
      try await reconcile()
    }

    func put(_ name: String) async throws {
      let key = Array("/registry/secrets/default/\(name)".utf8)
      let outcome = try await store.swap(
        StoreSwap(key: key, expected: .zero, change: .put(value: secret, lease: .none)))
      guard case .done = outcome else { throw FixtureError("not written: \(outcome)") }
    }

    func reads(_ name: String) async throws -> Bool {
      try await store.get("/registry/secrets/default/\(name)").record?.value == secret
    }
  }

  private static let secret: [UInt8] = Array(#"{"password":"sesame"}"#.utf8)
  private static let fileName: String = "pki/encryption-config.yaml"
  private let backend: MemoryStore = MemoryStore()

  /// A data directory with the CA of another.
  private func directory(joining other: TemporaryDirectory) throws -> TemporaryDirectory {
    let directory = TemporaryDirectory()
    for name in ["pki/ca.crt", "pki/ca.key"] { try directory.write(name, text(name, in: other)) }
    return directory
  }

  private func text(_ name: String, in directory: TemporaryDirectory) throws -> String {
    try String(contentsOfFile: "\(directory.path)/\(name)", encoding: .utf8)
  }

  private func writer(of name: String) async throws -> String {
    EncryptionProvider.name(in: try #require(try await backend.get("/registry/secrets/default/\(name)").record).value)
  }

  @Test("a server that has missed a rotation reads the new key's Secrets, and writes with no other key")
  func laggingServer() async throws {
    let first = try Machine(TemporaryDirectory(), backend)
    let (reader, lagging) = (
      try Machine(directory(joining: first.directory), backend),
      try Machine(directory(joining: first.directory), backend)
    )
    try await reader.put("early")
    try await lagging.put("plain")
    #expect(try await writer(of: "plain") == "identity")
    for name in ["one", "two"] {
      try await first.rotate(to: name)
      try await lagging.put(name)
      #expect(try await writer(of: name) == "aesgcm:\(name)")
      #expect(try await reader.reads(name))
    }
    try await lagging.reconcile()
    #expect(try lagging.file.hash == first.file.hash)
    #expect(try lagging.copies.isEmpty)
  }

  @Test("a key writes only once it is in the store, and is sealed there")
  func sealed() async throws {
    let first = try Machine(TemporaryDirectory(), backend)
    try await first.rotate(to: "one")
    try await first.put("before")
    var file = try first.file
    try file.addKey(named: "two", cipher: "aesgcm")
    try file.promoteLastKey()
    try await first.put("unpublished")
    #expect(try await writer(of: "unpublished") == "aesgcm:one")

    let record = try #require(first.store.keys.sharing?.record)
    let stored = try #require(try await backend.read(StoreQuery(.key(record.keyBytes))).records.first).value
    #expect(try record.decode(stored).configuration.encryptsSecrets)
    #expect(!String(decoding: stored, as: UTF8.self).contains("aesgcm"))
    let stranger = TemporaryDirectory()
    let foreign = try KeyRecord(ClusterPKI(directory: stranger.path))
    #expect(foreign.key != record.key)
    #expect(throws: ConfigurationError.self) { try foreign.decode(stored) }
    withExtendedLifetime(stranger) {}
  }

  @Test("a machine starts with today's keys, whatever its file is", arguments: ["none", "old", "joined", "emptied"])
  func outdatedMachine(kind: String) async throws {
    let first = try Machine(TemporaryDirectory(), backend)
    try await first.rotate(to: "one")
    let late = try directory(joining: first.directory)
    if kind != "none" { try late.write(Self.fileName, text(Self.fileName, in: first.directory)) }
    if kind == "joined" || kind == "emptied" { try SecretsKeyFile(dataDirectory: late.path).markAsCopy() }
    if kind == "emptied" { try late.write(Self.fileName, "") }
    try await first.rotate(to: "two")
    try await first.put("old")

    let machine = try Machine(late, backend)
    #expect(try await machine.reads("old"))
    try await machine.put("new")
    #expect(try await writer(of: "new") == "aesgcm:two")
    #expect(try machine.file.hash == first.file.hash)
  }

  @Test("of two rotations at once one wins, and the other's file is kept")
  func race() async throws {
    let first = try Machine(TemporaryDirectory(), backend)
    let second = try Machine(directory(joining: first.directory), backend)
    try await first.rotate(to: "one")
    try await second.reconcile()
    try await first.rotate(to: "winner")
    try await second.rotate(to: "loser")
    try await second.put("s")
    #expect(try await writer(of: "s") == "aesgcm:winner")
    #expect(try second.file.hash == first.file.hash)
    #expect(try text("pki/" + #require(second.copies.first), in: second.directory).contains("loser"))
  }

  @Test("a record that can't be opened stops Secrets from being stored in the clear, until it is deleted")
  func damagedRecord() async throws {
    let first = try Machine(TemporaryDirectory(), backend)
    try await first.rotate(to: "one")
    let key = try #require(first.store.keys.sharing?.record.key)
    try await backend.set(key, "rubbish")
    let second = try Machine(directory(joining: first.directory), backend)
    let refusal = await #expect(throws: StoreError.self) { try await second.put("s") }
    #expect(refusal?.message.contains("martlet ctl del \(key)") == true)
    try await first.put("t")
    #expect(try await writer(of: "t") == "aesgcm:one")

    try await backend.set(key, nil)
    try await first.reconcile()
    try await second.reconcile()
    try await second.put("s")
    #expect(try await writer(of: "s") == "aesgcm:one")
  }

  @Test("which of file and record counts")
  func decisions() throws {
    func configuration(_ names: String) throws -> EncryptionConfiguration {
      let providers = names.map { name in
        let secret = Base64.encode(String(repeating: name, count: 32).utf8)
        return name == "-" ? "{identity: {}}" : "{aescbc: {keys: [{name: key-\(name), secret: \(secret)}]}}"
      }
      let text = """
        {apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration,
          resources: [{resources: [secrets], providers: [\(providers.joined(separator: ", "))]}]}
        """
      return try EncryptionConfiguration(file: Array(text.utf8))
    }
    // A letter is a key, "-" is the identity provider, and the first provider is used for writes. The record has
    // generation 5.
    let cases: [(file: String?, base: (UInt64, String)?, record: String?, KeySync, why: String)] = [
      (nil, nil, nil, .nothing, "encryption was never on"),
      ("a-", nil, nil, .publishFile, "first start after an upgrade, or a backup of an earlier release"),
      ("a-", nil, "a-", .setBase, "the same file, copied by hand"),
      ("a-", (5, "a-"), "a-", .nothing, "all agree"),
      ("a-", (4, "a-"), "ba-", .replaceFile, "down during a rotation"),
      ("ba-", (4, "ba-"), "b-", .replaceFile, "down while a key was removed"),
      ("b-", (5, "ba-"), "ba-", .publishFile, "a key was removed here"),
      ("-a", (5, "a-"), "a-", .publishFile, "disabled here"),
      ("a-", (0, "a-"), "-a", .replaceFile, "a join command from before it was disabled"),
      ("ba-", (7, "ba-"), "a-", .publishFile, "the store alone was restored"),
      ("a-", nil, "ba-", .replaceFile, "an earlier release missed a rotation here"),
      ("ba-", nil, "a-", .publishFile, "an earlier release missed it on the machine that was upgraded first"),
      ("a-", nil, "-a", .publishFile, "that machine had got only the first step"),
      ("-a", nil, "a-", .replaceFile, "this machine had got only the first step"),
      ("ca-", (4, "a-"), "ba-", .replaceFile, "both have changed"),
    ]
    for (file, base, record, expected, why) in cases {
      let found = try KeySync(
        file: file.map(configuration),
        base: base.map { KeyFolder.Version(generation: $0.0, hash: try configuration($0.1).hash) },
        record: record.map { KeyRecord.Content(generation: 5, file: [], configuration: try configuration($0)) })
      #expect(found == expected, "\(why)")
    }
  }

  @Test("a running server follows another machine's rotation, and its watchers go on")
  func runningServer() async throws {
    try await ServerFixture.with(backend) { server, admin in
      let other = try Machine(directory(joining: server.directory), backend)
      let version = try await admin.list(.secrets)["metadata"]["resourceVersion"].string ?? ""
      let watch = try await admin.watch(.secrets, namespace: "default", resourceVersion: version, timeoutSeconds: 100)
      try await other.rotate(to: "one")
      let object: Value = ["apiVersion": "v1", "kind": "Secret", "metadata": ["name": "s", "namespace": "default"]]
      _ = try await other.store.swap(
        StoreSwap(
          key: Array("/registry/secrets/default/s".utf8), expected: .zero,
          change: .put(value: object.json, lease: .none)))
      var isAdded = false
      for try await event in watch {
        guard case .added = event else { continue }
        isAdded = true
        break
      }
      #expect(isAdded)
      try await waitFor("the file") { try SecretsKeyFile(dataDirectory: server.directory.path).hash == other.file.hash }
    }
  }
}
