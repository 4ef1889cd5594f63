import Foundation
import KubeAPI
import KubeClient
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("The API server's files, as people save them", .timeLimit(.minutes(2)))
struct SavedFileTests {
  @Test("a token file from Windows has all its users, and PEM files may have any line length")
  func tokensAndKeys() throws {
    let folder = TemporaryDirectory()
    func save(_ name: String, _ text: String) throws {
      let data = try #require(text.replacing("\n", with: " \r\n").data(using: .utf16))
      try data.write(to: URL(fileURLWithPath: "\(folder.path)/\(name)"))
    }
    let original = try ClusterPKI(directory: folder.path)
    _ = try original.ensureTokenKey()
    for name in ["pki/ca.crt", "pki/ca.key", "pki/sa.key"] {
      let lines = try String(contentsOfFile: "\(folder.path)/\(name)", encoding: .utf8).split(separator: "\n")
      try save(name, "\(lines[0])\n\(lines.dropFirst().dropLast().joined())\n\(lines[lines.count - 1])")
    }
    try save("tokens", "token,user,uid,groups\none,ann,1\ntwo,bob,2,\"a,b\"\n,,,\n")
    var configuration = KubeAPIServer.Configuration(dataDirectory: folder.path, storeEndpoints: [])
    configuration.tokenFile = folder.path + "/tokens"
    let credentials = try ServerCredentials(configuration, hosts: ["127.0.0.1"])
    #expect(credentials.authorityPEM == original.authorityPEM)
    _ = try credentials.accountTokens(configuration)
    let users = try credentials.staticTokens(configuration).filter { $0.value.name != "kubernetes-admin" }
    #expect(
      users.mapValues { [$0.name, $0.uid] + $0.groups } == ["one": ["ann", "1"], "two": ["bob", "2", "a", "b"]])

    try save("tokens", "sesame,ann,1,\"a,b\n")
    let error = #expect(throws: PKIError.self) { try credentials.staticTokens(configuration) }
    #expect(error?.description == "\(folder.path)/tokens, line 1: a quotation mark is not closed")
  }

  @Test("a key that slipped into the place of a field's name is not shown")
  func slippedKey() {
    let text = """
      {kind: EncryptionConfiguration, apiVersion: apiserver.config.k8s.io/v1,
       resources: [{resources: [secrets], providers: [{aescbc: {keys: [{name: a, secret:c2VzYW1l}]}}]}]}
      """
    let error = #expect(throws: ConfigurationError.self) { try EncryptionConfiguration(file: Array(text.utf8)) }
    #expect(error?.description == "resources[0].providers[0].aescbc.keys[0]: unknown field \"secret\"")
  }
}
