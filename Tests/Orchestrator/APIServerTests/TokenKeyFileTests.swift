import Foundation
import KubeAPI
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("A rotation of the key that signs tokens")
struct TokenKeyFileTests {
  /// The text of `sa.key` before a rotation, and after its steps `renew`, `trust` and `drop`.
  private func rotate(_ text: String, isRSA: Bool = false) throws -> [String] {
    let next: TokenKeyFile = try .generate(isRSA: isRSA)
    var file: TokenKeyFile = TokenKeyFile(text)
    var texts: [String] = [text]
    try file.trust(next)
    texts.append(file.text)
    try file.sign(with: next, at: 100)
    texts.append(file.text)
    file.dropOthers()
    #expect(TokenKeyFile(file.text) == file)
    return texts + [file.text]
  }

  @Test("servers that are one step apart accept each other's tokens, and in the end the old key's are refused")
  func tokens() throws {
    let servers: [ServiceAccountTokens] = try rotate(ServiceAccountTokens.newKey()).map(TokenKeyFile.init).map {
      try ServiceAccountTokens(pem: $0.signer, others: $0.trustedKeys())
    }
    let claims = ServiceAccountTokens.Claims(
      namespace: "shop", account: "ci", accountUID: "1", audiences: servers[0].audiences, issued: 0, expires: 600,
      identifier: "1")
    let accepted: [[Bool]] = try servers.map { issuer in
      let token: String = try issuer.sign(claims)
      return servers.map { $0.verify(token, now: Timestamp(secondsSinceEpoch: 1)) != nil }
    }
    let (old, new): ([Bool], [Bool]) = ([true, true, true, false], [false, true, true, true])
    #expect(accepted == [old, old, new, new])
  }

  @Test("the access settings stay readable, also after a restore, and their RSA key ends with the token key")
  func accessSettings() throws {
    let texts: [String] = try rotate(ServiceAccountTokens.newKey(), isRSA: true)
    let settings: [AccessSetting] = try texts.map(AccessSetting.init)
    let leaked: AccessRecord = AccessRecord(flags: ["oidc-client-id": AccessFlag(values: ["a"])], rsaKey: "leaked")
    let backup: [UInt8] = try settings[0].encode(leaked)
    let renewed: AccessRecord = settings[2].renewing(try settings[2].decode(backup))
    let stored: [UInt8] = try settings[2].encode(renewed)
    let signer: String = TokenKeyFile(texts[3]).signer
    #expect(settings[2].trustedRSAKeys(of: renewed) == (signer, "leaked"))
    #expect(settings[3].trustedRSAKeys(of: try settings[3].decode(stored)) == (signer, nil))
    #expect(throws: ConfigurationError.self) { try settings[0].decode(stored) }

    // A server that is a step behind reads the record, and doesn't take it back to the old key.
    let behind: AccessRecord = settings[1].renewing(try settings[1].decode(stored))
    #expect(settings[1].trustedRSAKeys(of: behind).current == signer)
    #expect(try settings[3].decode(settings[1].encode(behind)) == renewed)

    let later: AccessSetting = try AccessSetting(tokenKey: rotate(texts[3])[3])
    #expect(later.trustedRSAKeys(of: try later.decode(backup)) == (nil, nil))
    let restored: AccessRecord = later.renewing(try later.decode(backup))
    #expect(restored.flags == leaked.flags && later.trustedRSAKeys(of: restored) == (nil, nil))
  }

  @Test(
    "a key that the cluster has used is never created again",
    arguments: [
      ["sa.key"], ["admin.token"], ["ca.crt", "ca.key"], ["front-proxy/ca.crt", "front-proxy/ca.key"],
      ["etcd/ca.crt", "etcd/ca.key"], ["admin.generation"],
    ])
  func lostKeys(names: [String]) throws {
    let folder = TemporaryDirectory()
    let configuration = KubeAPIServer.Configuration(dataDirectory: folder.path, storeEndpoints: [])
    func start() throws {
      let credentials = try ServerCredentials(configuration, hosts: ["127.0.0.1"])
      _ = try credentials.accountTokens(configuration)
      _ = try credentials.staticTokens(configuration)
      _ = try credentials.pki?.ensureAdmin()
      _ = try credentials.pki?.store().ensureStoreMember(hosts: ["127.0.0.1"])
    }
    try start()
    for name in ["admin.generation", "rotation.serial"] {
      try "7\n".write(toFile: "\(folder.path)/pki/\(name)", atomically: false, encoding: .utf8)
    }
    try start()
    for name in names { try FileManager.default.removeItem(atPath: "\(folder.path)/pki/\(name)") }
    let error = #expect(throws: PKIError.self) { try start() }
    #expect(error?.description.hasPrefix("\(folder.path)/pki/\(names[0]) is missing") == true)
    #expect(!FileManager.default.fileExists(atPath: "\(folder.path)/pki/\(names[0])"))
  }
}
