import EtcdTransport
import Foundation
import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import RequestHandlers

@Suite("Encryption at rest", .timeLimit(.minutes(2)), .needs("curl"))
struct EncryptionTests {
  /// What kube-apiserver 1.34.3 stored at /registry/example.com/{a,b,c}/x with `key("…", "one")`: by aescbc, aesgcm and
  /// secretbox.
  private static let storedByKubernetes: [String] = [
    """
    azhzOmVuYzphZXNjYmM6djE6b25lOlHTeXBS6GxeooaYV1U6br013fK9csW1pRpFajV0cIBd/vEvASgUHz5wj8QqrcfVDhYMi8JpSOvrhsQC5Y\
    x3MU/1IzkTV+KFv/QCja/+G88SmekoO7b1syG3J9zhff7V9kukg0Ek2PXdL9QVxUVYQyieDoLR0J1q5mmayulXOSHIWNnw+mVLky33nGv2A3vc\
    Jood5AhoqGZu6yBNcvAOCOabUVDUNLbexVO8lHUyOzpUyg8OoDBSKaNTi5UbiGa5cA==
    """,
    """
    azhzOmVuYzphZXNnY206djE6b25lOlQDJyaRI7bPhdQ9Qjcx/DMDd9ganazzktvDx1PyKhq51rsSH99AJ/i1LCCDo5g9L3ZjLOPQOvm0C8OOTf\
    Xe06IDLADo1QiyUhTMMxi1MXuvnx3H17Y+2jbaJk5HmFt92TYG9gAbaKUH8LDfxr4VQvi5xMKlrAiCN3brZApUFwMmbE1FPBhMC8NES99pCIw5\
    z+LSeqOOmGD5q3LXz/Jlvrs6nL3Qomn8b0WLYDFLTyUSWkFTQ7CuUpDpfHtoAjlD1AvZ7vll4fg=
    """,
    """
    azhzOmVuYzpzZWNyZXRib3g6djE6b25lOhNIN3hlitTYtqbM/Brwa+e75i8G0ZVgu9Y3g2roipjK5om7QyAaYZ1kZTn9O6UwqHYU0L+DHF1aXV\
    tGU4bx6nz94LwepoD+3cgRmJLGf4M6N0WTYm1XVB24h8dqVNfWqM8+rMz7vN+4y+Rg2XIZdvudpa6wLjdA9UVzAf06fcXc8KjEVBIJIqKt3UBf\
    MkIXgSG0WBXPAID3nIrDkhawQ6hNbNsnochFMwIG2+lQSKTA8Hzu7DeituZFICmpC2yWM6hHMHJRy0AhLtom3OgkmLmYOqQ=
    """,
  ]

  private func key(_ cipher: String, _ name: String, secret: String = "0123456789abcdef0123456789abcdef") -> String {
    "{\(cipher): {keys: [{name: \(name), secret: \(Base64.encode(secret.utf8))}]}}"
  }

  private func file(_ rules: (resources: String, providers: String)...) -> String {
    "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n"
      + rules.map { "- resources: [\($0.resources)]\n  providers: [\($0.providers)]\n" }.joined()
  }

  private func configuration(_ text: String) throws -> EncryptionConfiguration {
    try EncryptionConfiguration(file: Array(text.utf8))
  }

  private func provider(at key: String, in store: MemoryStore) async throws -> String {
    EncryptionProvider.name(in: try #require(try await store.get(key).record).value)
  }

  @Test("an object that a restore changes stays readable with the backup's keys", arguments: [true, false])
  func replacing(wasEncrypted: Bool) throws {
    let backups = file(("persistentvolumes", key("aesgcm", "old") + ", {identity: {}}"))
    let machines = file(("persistentvolumes", key("aescbc", "new") + ", " + key("aesgcm", "old")))
    let (path, old, new): (String, Value, Value) = ("/registry/persistentvolumes/v", ["a": 1], ["a": 2])
    let former = wasEncrypted ? try configuration(backups).encrypt(old.json, at: Array(path.utf8)) : old.json
    let stored = try StoredValueReader(configurations: [("", Array(machines.utf8)), ("", Array(backups.utf8))])
      .value(of: new, replacing: former, at: path)
    #expect(stored.starts(with: "k8s:enc:aesgcm:v1:old:".utf8) == wasEncrypted)
    #expect(try StoredValueReader(configurations: [("", Array(backups.utf8))]).object(stored, at: path) == new)
  }

  @Test("reads what kube-apiserver stored, and nothing that was changed", arguments: 0..<3)
  func kubernetesForms(index: Int) throws {
    let (cipher, plural) = (["aescbc", "aesgcm", "secretbox"][index], ["a", "b", "c"][index])
    let place = Array("/registry/example.com/\(plural)/x".utf8)
    let stored = try #require(Base64.decode(Self.storedByKubernetes[index]))
    let own = try configuration(file(("'*.example.com'", key(cipher, "one"))))
    guard case .value(let plain, isStale: false) = own.read(stored, at: place) else { throw FixtureError("not read") }
    #expect(try Value(json: plain)["kind"].string == "K\(plural)")
    let again = try own.encrypt(plain, at: place)
    #expect(again.count == stored.count && again != stored)
    #expect(own.read(again, at: place) == .value(plain, isStale: false))

    let other = try configuration(file(("'*.*'", key(cipher, "one", secret: String(repeating: "x", count: 32)))))
    let wrong = EncryptionConfiguration.Reading.undecryptable(
      why: "the object is corrupt, or the configured key \(cipher):one is not the key that encrypted it")
    #expect(other.read(stored, at: place) == wrong)
    for length in [stored.count - 1, 40, 30] { #expect(own.read(Array(stored.prefix(length)), at: place) == wrong) }
    if cipher == "aesgcm" { #expect(own.read(stored, at: place + [0x79]) == wrong) }
    // kube-apiserver stores the built-in kinds as protobuf.
    let protobuf: [UInt8] = Array("k8s".utf8) + [0, 0x0A, 0xFF]
    #expect(own.read(try own.encrypt(protobuf, at: place), at: place) == .value(protobuf, isStale: false))
  }

  @Test("Poly1305 gives the tags of RFC 8439, where the sum passes the prime too")
  func poly1305() {
    func bytes(_ text: String) -> [UInt8] {
      let digits = text.compactMap(\.hexDigitValue)
      return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] * 16 + digits[$0 + 1]) }
    }
    func tag(_ message: [UInt8], _ key: [UInt8]) -> [UInt8] { SecretBox.poly1305(message[...], key: key[...]) }
    func padded(_ first: UInt8, _ rest: UInt8 = 0) -> [UInt8] { [first] + [UInt8](repeating: rest, count: 15) }
    let key = bytes("85d6be7857556d337f4452fe42d506a80103808afb0db2fd4abff6af4149f51b")
    #expect(tag(Array("Cryptographic Forum Research Group".utf8), key) == bytes("a8061dc1305136c6c22b8baf0c0127a9"))
    // Appendix A.3, vectors 5, 6 and 9.
    #expect(tag(padded(0xFF, 0xFF), padded(2) + padded(0)) == padded(3))
    #expect(tag(padded(2), padded(2) + padded(0xFF, 0xFF)) == padded(3))
    #expect(tag(padded(0xFD, 0xFF), padded(2) + padded(0)) == padded(0xFA, 0xFF))
  }

  @Test("a resource's own entry comes before its group's and everybody's")
  func wildcards() throws {
    let text = file(
      ("events, nodes", "{identity: {}}"), ("deployments.apps", key("aesgcm", "own")),
      ("'*.apps', '*.'", key("aescbc", "group")), ("'*.*'", key("secretbox", "all")))
    let saved = try configuration("\u{FEFF}# keys\r\n---\r\n" + text.replacingOccurrences(of: "\n", with: "\r\n"))
    let writers = [
      "events/n/e": "identity", "minions/n": "identity", "deployments/n/d": "aesgcm:own",
      "replicasets/n/r": "aescbc:group", "services/specs/n/s": "aescbc:group", "jobs/n/j": "secretbox:all",
      "example.com/things/t": "secretbox:all", "masterleases/10.0.0.1:6443": "identity",
    ]
    for (place, writer) in writers {
      #expect(EncryptionProvider.name(in: try saved.encrypt([0x7B], at: Array("/registry/\(place)".utf8))) == writer)
    }
  }

  @Test("a wrong file is refused with its place, and without its keys")
  func refusals() {
    let good = key("aescbc", "k")
    let cases: [(String, String)] = [
      ("", "it is empty"), ("kind: Policy", "it must say `apiVersion: apiserver.config.k8s.io/v1`"),
      (file(("secrets", "{kms: {name: v}}")), "resources[0].providers[0].kms: KMS plugins are not supported"),
      (file(("secrets", key("secretbox", "k", secret: "0123456789abcdef"))), "has 16 bytes; secretbox takes 32"),
      (file(("secrets", "{aescbc: {key: []}}")), "unknown field \"key\""),
      (file(("secrets", "")), "at least one provider"), (file(("secret", good)), "has no resource \"secret\""),
      (file(("'*'", good)), "write '*.'"), (file(("secrets, '*.'", good)), "overlaps"),
      (file(("'*.*'", good), ("secrets", good)), "\"secrets\" is masked by earlier rule \"*.*\""),
      (file(("secrets", good + "}")), "line 5: "),
    ]
    for (text, expected) in cases {
      let message = #expect(throws: ConfigurationError.self) { try configuration(text) }?.description ?? ""
      #expect(message.contains(expected) && !message.contains("MDEy"), "\(message)")
    }
  }

  @Test("a key is rotated while the server runs: an update that changes nothing writes a stale object, once")
  func rotation() async throws {
    let store = MemoryStore()
    try await ServerFixture.with(store) { server, admin in
      let place = "/registry/secrets/default/s"
      let made = try await admin.create(
        .secrets, namespace: "default", ["metadata": ["name": "s"], "stringData": ["password": "sesame"]])
      #expect(try await provider(at: place, in: store) == "identity")
      var keys = try SecretsKeyFile(dataDirectory: server.directory.path)
      for cipher in ["aesgcm", "secretbox"] {
        try keys.addKey(named: "k", cipher: cipher)
        #expect(keys.providers.last == "\(cipher):k")
        try keys.promoteLastKey()
        try await waitFor("the reload") { try await admin.text("/metrics").text.contains(keys.hash) }
        let rewritten = try await admin.update(.secrets, admin.get(.secrets, namespace: "default", name: "s"))
        #expect(try await provider(at: place, in: store) == "\(cipher):k")
        #expect(rewritten["data"] == made["data"])
        #expect(try await admin.update(.secrets, rewritten) == rewritten)
      }
      let stored = String(decoding: try await store.get(place).record?.value ?? [], as: UTF8.self)
      #expect(!stored.contains("password"))
    }
  }

  @Test("what can't be decrypted is an error and not absent, and is back with its key")
  func missingKey() async throws {
    let store = MemoryStore()
    let directory = TemporaryDirectory()
    let text = file(("secrets, limitranges", key("aescbc", "k") + ", {identity: {}}"))
    let path = try directory.write("keys.yaml", text)
    func secret(_ name: String) -> Value { ["metadata": ["name": Value(name)]] }
    try await ServerFixture.with(store, encryptionFile: path) { _, knowing in
      try await knowing.create(.secrets, namespace: "kube-public", secret("early"))
      try await ServerFixture.with(store) { server, admin in
        let plain = try await admin.create(.secrets, namespace: "default", secret("plain"))
        let version = plain["metadata"]["resourceVersion"].string ?? ""
        let watch = try await admin.watch(.secrets, namespace: "default", resourceVersion: version, timeoutSeconds: 100)
        try await knowing.patch(.secrets, namespace: "default", name: "plain", .merge, [:])
        // The watch ends without reporting a deletion.
        for try await event in watch { if case .deleted = event { Issue.record("a deletion was told") } }
        try await admin.create(.secrets, namespace: "default", secret("other"))

        let refusals = [
          try await statusOfRefusal { try await admin.get(.secrets, namespace: "default", name: "plain") },
          try await statusOfRefusal {
            try await admin.get(.secrets, namespace: "default", name: "plain", resourceVersion: "0")
          },
          try await statusOfRefusal { try await admin.list(.secrets, namespace: "kube-public") },
          try await statusOfRefusal { try await admin.list(.secrets, resourceVersion: "0") },
          try await statusOfRefusal { try await admin.watch(.secrets, resourceVersion: "0", timeoutSeconds: 1) },
          try await statusOfRefusal { try await admin.delete(.secrets, namespace: "default", name: "plain") },
        ]
        for refusal in refusals {
          #expect(refusal?.code == 500)
          #expect(refusal?.message.contains("can't be decrypted: it was written with the key aescbc:k") == true)
        }
        #expect(try await admin.list(.secrets, namespace: "kube-system")["items"].isEmpty)
        let named = try await admin.list(.secrets, namespace: "default", fieldSelector: "metadata.name=other")
        #expect(named["items"].elements.count == 1)

        // A LimitRange that can't be decrypted must not be treated as absent.
        let ranges = ResourceType(
          GroupVersionKind(group: "", version: "v1", kind: "LimitRange"), plural: "limitranges", isNamespaced: true)
        try await knowing.create(ranges, namespace: "default", ["metadata": ["name": "r"], "spec": ["limits": []]])
        try await waitFor("the refusal") { try await statusOfRefusal { try await admin.list(.pods) }?.code == 500 }

        try server.directory.write("pki/encryption-config.yaml", text)
        try await waitFor("the key") { (try? await admin.list(.secrets))?["items"].elements.count == 3 }
      }
    }
  }
}
