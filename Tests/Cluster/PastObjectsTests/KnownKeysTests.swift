import ClusterPlan
import Foundation
import KubeAPI
import Primitives
import RequestHandlers
import TestKit
import Testing

@testable import Machines
@testable import PastObjects

@Suite("The keys of a restored cluster")
struct KnownKeysTests {
  private let folder: TestFolder = TestFolder()
  private let first: ClusterKeys

  init() throws {
    let pki: ClusterPKI = try ClusterPKI(directory: folder.path)
    _ = try pki.ensureTokenKey()
    _ = try pki.ensureAdminToken()
    first = try ClusterKeys(dataDirectory: folder.path)
  }

  /// Takes the folder's keys through a rotation.
  private func rotate(_ steps: [RotationPlan.Step]) throws -> ClusterKeys {
    let tokenKey: TokenKeyFile? = steps.count > 1 ? try .generate(isRSA: false) : nil
    for step in steps {
      let keys: RotatingKeys = try RotatingKeys(directory: folder.path)
      try keys.taking(step, serial: keys.serial + 10, now: Date(), tokenKey: tokenKey).stage(in: folder.path)
      try RotatingKeys.installStaged(in: folder.path)
    }
    return try ClusterKeys(dataDirectory: folder.path)
  }

  private func known(_ all: ClusterKeys...) -> KnownKeys {
    KnownKeys(finds: all.map { .init(place: "here", mark: $0.mark, keys: $0, revision: 50) })
  }

  private func with(_ keys: ClusterKeys, _ files: [String: String]) throws -> ClusterKeys {
    try ClusterKeys(files: keys.files.merging(files) { $1 })
  }

  @Test("are the newest that come from the backup's, and never another cluster's or older ones")
  func successor() throws {
    let renewed: ClusterKeys = try rotate([.renew])
    let replaced: ClusterKeys = try rotate(RotationPlan.Step.allCases)
    #expect(try known(replaced, first, renewed).successor(of: first)?.keys == replaced)
    #expect(try known(first, renewed, replaced).successor(of: replaced) == nil)
    #expect(try KnownKeys.rotating(first, to: replaced) == replaced && replaced.isUsable)
    let sameCA: ClusterKeys = try with(renewed, ["sa.key": TokenKeyFile.generate(isRSA: false).text])
    #expect(try known(sameCA).successor(of: first) == nil)

    let undone: ClusterKeys = try first.undoingRotations(through: replaced.mark.serial)
    #expect(try known(undone, replaced).successor(of: first)?.keys == undone)
    #expect(try known(undone).successor(of: renewed) == nil)
  }

  @Test("an unreadable archive stops a restore, unless the machine has the cluster's keys itself")
  func unreadableArchive() throws {
    var keys: KnownKeys = KnownKeys(finds: [], failures: ["cannot look for newer keys in the bucket"])
    #expect(throws: StartFailure.self) { try keys.successor(of: first) }
    keys.own = first
    #expect(try keys.successor(of: first) == nil)
  }

  @Test("a rotation whose keys are lost stops the restore")
  func lostKeys() throws {
    let renewed: ClusterKeys = try rotate([.renew])
    try FileManager.default.removeItem(atPath: folder.path + "/pki/sa.key")
    var keys: KnownKeys = KnownKeys(finds: [.init(place: "pki", mark: RotationMark(folder: folder.path + "/pki"))])
    #expect(
      #expect(throws: StartFailure.self) { try keys.successor(of: first) }?.description.contains("--undo") == true)
    keys.finds += known(renewed).finds
    #expect(try keys.successor(of: first)?.keys == renewed)
  }

  @Test("a file from before a rotation is recognized, and a newly made key is not")
  func retiredFiles() throws {
    let renewed: ClusterKeys = try rotate([.renew])
    let prepared: ClusterKeys = try rotate([.renew, .trust])
    let replaced: ClusterKeys = try rotate([.sign, .drop])
    #expect([first, renewed, prepared, replaced].allSatisfy { $0.retiredFile == nil })
    let sources: [(name: String, keys: ClusterKeys)] = [
      ("sa.key", first), ("sa.key", prepared), ("admin.token", first), ("admin.generation", renewed),
    ]
    for (name, keys) in sources {
      #expect(try with(replaced, [name: keys.files[name] ?? ""]).retiredFile == name)
    }
    #expect(try with(replaced, ["sa.key": TokenKeyFile.generate(isRSA: false).text]).retiredFile == nil)
  }

  @Test("later removals of workers are carried over, but not another cluster's")
  func removedWorkers() {
    func outline(_ identity: String, _ entries: Value) -> ClusterOutline {
      var outline: ClusterOutline = ClusterOutline()
      outline.identity = identity
      outline.take(["data": entries], at: "/registry/configmaps/kube-system/martlet-removed-workers")
      return outline
    }
    var removed: RemovedWorkers = RemovedWorkers(restoring: outline("shop", ["a": "20", "b": "20"]))
    removed.add(outline("shop", ["a": "10", "b": "30", "c": "5"]))
    removed.add(outline("other", ["d": "40"]))
    #expect(removed.added == ["b": "30", "c": "5"])
    let record: Value = ["data": ["a": "20", "e": "1"]]
    var running = RemovedWorkers(namespace: ["metadata": ["uid": "shop"]], record: record)
    running.add(outline("shop", ["a": "10", "b": "30"]))
    let entries = running.adding(to: record)["data"].members.map { "\($0.key)=\($0.value.string ?? "")" }
    #expect(entries.sorted() == ["a=20", "b=30", "e=1"])
  }

  @Test("a removed worker's Node returns as not ready")
  func removedNode() {
    let pressure: Value = ["type": "DiskPressure", "status": "False"]
    let node = RemovedWorkers.notReady(["status": ["conditions": [pressure, ["type": "Ready", "status": "True"]]]])
    #expect(node["status"]["conditions"].elements.map { $0["status"] } == ["False", "Unknown"])
  }

  @Test("a later encryption key writes, and the backup's still reads")
  func encryption() throws {
    func encrypting(_ name: String) throws -> ClusterKeys {
      let secret: String = Base64.encode(String(repeating: name, count: 32).utf8)
      let text: String = """
        {kind: EncryptionConfiguration, apiVersion: apiserver.config.k8s.io/v1,
         resources: [{resources: [secrets], providers: [{aescbc: {keys: [{name: \(name), secret: "\(secret)"}]}}]}]}
        """
      return try with(first, ["encryption-config.yaml": text])
    }
    func providers(restoring backup: ClusterKeys, at revision: Int64) throws -> [String]? {
      let later: KnownKeys = known(try encrypting("b"))
      guard let keys = later.addingEncryptionKeys(to: backup, original: backup, after: revision, present: 0) else {
        return nil
      }
      try keys.write(dataDirectory: folder.path)
      return try SecretsKeyFile(dataDirectory: folder.path).providers
    }
    #expect(try providers(restoring: encrypting("a"), at: 40) == ["aescbc:b", "aescbc:a"])
    #expect(try providers(restoring: first, at: 40) == ["aescbc:b", "identity"])
    #expect(try providers(restoring: encrypting("a"), at: 60) == nil)
    #expect(try providers(restoring: encrypting("b"), at: 40) == nil)
  }

  @Test("join tokens end with any rotation, and the tokens in Secrets with their key")
  func revokedCredentials() throws {
    let join: Value = ["type": "bootstrap.kubernetes.io/token", "data": ["token-id": "YWJjZGVm"]]
    // The header {"alg":"ES256"}, and the claims {"iat":1}.
    let token: String = Base64.encode("eyJhbGciOiJFUzI1NiJ9.eyJpYXQiOjF9.AA".utf8)
    let stored: Value = ["type": "kubernetes.io/service-account-token", "data": ["token": Value(token)]]
    #expect(RevokedCredentials(by: first.mark, since: first.mark).isEmpty)
    #expect(RevokedCredentials(by: first.mark, since: nil).isEmpty)

    let renewed: RevokedCredentials = RevokedCredentials(by: try rotate([.renew]).mark, since: first.mark)
    #expect(renewed.revoking(join)?["data"]["expiration"].string == Base64.encode("1970-01-01T00:00:00Z".utf8))
    #expect(renewed.revoking(stored) == nil && !renewed.endsSessions)

    let mark: RotationMark = try rotate(RotationPlan.Step.allCases).mark
    for replaced in [RevokedCredentials(by: mark, since: first.mark), RevokedCredentials(by: mark, since: nil)] {
      #expect(replaced.revoking(stored)?["data"].has("token") == false && replaced.endsSessions)
    }
  }
}
