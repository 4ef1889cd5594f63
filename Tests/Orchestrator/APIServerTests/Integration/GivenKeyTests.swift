import Foundation
import KubeAPI
import TestKit
import Testing

@testable import RequestHandlers

/// Keys that others made, as kubeadm does.
@Suite("Given keys", .timeLimit(.minutes(2)), .needs("curl", "openssl"))
struct GivenKeyTests {
  private let directory = TemporaryDirectory()

  @discardableResult
  private func shell(_ script: String) async throws -> String {
    let outcome = try await Shell.runApart("cd \(directory.path) && \(script)")
    try #require(outcome.code == 0, "\(outcome)")
    return outcome.output
  }

  @Test("an RSA key signs certificates and tokens", arguments: ["-traditional", ""])
  func rsa(_ form: String) async throws {
    let key = try await shell(
      "mkdir pki && openssl genrsa \(form) -out pki/ca.key 2048 2>/dev/null && "
        + "openssl req -x509 -key pki/ca.key -subj /CN=kubernetes -days 9 -out pki/ca.crt && cat pki/ca.key")
    #expect(key.hasPrefix("-----BEGIN RSA PRIVATE KEY") == !form.isEmpty)
    let admin = try ClusterPKI(directory: directory.path).ensureAdmin()
    try await shell("openssl verify -CAfile pki/ca.crt \(admin.certificatePath)")

    let tokens = try ServiceAccountTokens(pem: key)
    let token = try tokens.sign(
      .init(
        namespace: "ns", account: "a", accountUID: "1", audiences: tokens.issuers, issued: 1, expires: 9,
        identifier: "i"))
    let now = Timestamp(secondsSinceEpoch: 2)
    #expect(tokens.verify(token, now: now)?.account == "a")
    #expect(tokens.keySet["keys"][0]["alg"] == "RS256" && tokens.keySet["keys"][0]["e"] == "AQAB")
    // A server with a new key knows the old tokens by the public key alone.
    let next = ServiceAccountTokens.newKey()
    #expect(try ServiceAccountTokens(pem: next).verify(token, now: now) == nil)
    for command in ["openssl pkey -in pki/ca.key -pubout", "cat pki/ca.crt"] {
      let text = try await shell(command)
      let rotated = try ServiceAccountTokens(pem: next, others: try TokenKey.all(in: text, name: "old"))
      #expect(rotated.verify(token, now: now)?.account == "a")
      #expect(rotated.discovery(at: "x")["id_token_signing_alg_values_supported"] == ["ES256", "RS256"])
      #expect(throws: PKIError.self) { try ServiceAccountTokens(pem: text) }
    }
  }

  @Test("a weak key is refused, and named")
  func weak() async throws {
    let key = try await shell("openssl genrsa 1024 2>/dev/null")
    let error = #expect(throws: PKIError.self) { try TokenKey.all(in: key, name: "sa.key") }
    #expect(error?.description == "sa.key: its PRIVATE KEY is neither P-256 nor RSA of at least 2048 bits")
  }
}
