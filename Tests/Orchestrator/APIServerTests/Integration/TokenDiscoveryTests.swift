import Crypto
import Foundation
import KubeAPI
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// How others find out whether a service account's token is genuine.
@Suite("Service account tokens", .timeLimit(.minutes(1)), .needs("curl"))
struct TokenDiscoveryTests {
  private func decode(_ text: String) throws -> [UInt8] {
    let standard = text.replacingOccurrences(of: "-", with: "+").replacingOccurrences(
      of: "_", with: "/")
    return try #require(
      Base64.decode(standard + String(repeating: "=", count: (4 - standard.count % 4) % 4)))
  }

  @Test("can be checked with the key that is published under the name that they tell")
  func keys() throws {
    let tokens = try ServiceAccountTokens(pem: ServiceAccountTokens.newKey())
    let token = try tokens.sign(
      .init(
        namespace: "ns", account: "a", accountUID: "1", audiences: ["x"], issued: 1, expires: 2,
        identifier: "i"))
    let parts = token.split(separator: ".").map(String.init)
    let head = try Value(json: try decode(parts[0]))
    let key = try #require(
      tokens.keySet["keys"].elements.first { $0["kid"] == head["kid"] && $0["alg"] == head["alg"] })
    #expect(key["kty"] == "EC")
    #expect(key["crv"] == "P-256")
    let point = try ["x", "y"].flatMap { try decode(try #require(key[$0].string)) }
    let published = try P256.Signing.PublicKey(rawRepresentation: Data(point))
    let signature = try P256.Signing.ECDSASignature(rawRepresentation: Data(try decode(parts[2])))
    #expect(published.isValidSignature(signature, for: Data("\(parts[0]).\(parts[1])".utf8)))
  }

  @Test("are from whom the server says, and those of its earlier names still count")
  func issuers() throws {
    let key = ServiceAccountTokens.newKey()
    func tokens(_ issuers: String...) throws -> ServiceAccountTokens {
      try ServiceAccountTokens(pem: key, issuers: issuers)
    }
    let old = try tokens("https://a")
    let token = try old.sign(
      .init(
        namespace: "ns", account: "a", accountUID: "1", audiences: old.issuers, issued: 1, expires: 9,
        identifier: "i"))
    let now = Timestamp(secondsSinceEpoch: 2)
    #expect(old.discovery(at: "x")["issuer"] == "https://a")
    #expect(try tokens("https://b", "https://a").verify(token, now: now)?.account == "a")
    #expect(try tokens("https://b").verify(token, now: now) == nil)
  }

  @Test("are told of by the server, where OpenID Connect looks for it")
  func documents() async throws {
    let server = try await ServerFixture(store: MemoryStore()) { $0.advertiseAddress = "::1" }
    func get(_ path: String) async throws -> (type: String, value: Value) {
      let output = try await Shell.runApart(
        "curl -sk -w '\\n%{content_type}' -H \"Authorization: Bearer $(cat \(server.directory.path)/pki/admin.token)\" "
          + "https://127.0.0.1:\(server.port)\(path)"
      ).output
      let end = try #require(output.lastIndex(of: "\n"))
      return (
        String(output[output.index(after: end)...]), try Value(json: Array(output[..<end].utf8))
      )
    }
    let result: Result<Void, any Error>
    do {
      let discovery = try await get("/.well-known/openid-configuration")
      #expect(discovery.type == "application/json")
      #expect(discovery.value["issuer"].string == ServiceAccountTokens.usualIssuer)
      let place = try #require(discovery.value["jwks_uri"].string)
      #expect(place.hasPrefix("https://[::1]:") && place.hasSuffix("/openid/v1/jwks"))
      let keys = try await get("/openid/v1/jwks")
      #expect(keys.type == "application/jwk-set+json")
      #expect(keys.value["keys"][0]["use"] == "sig")
      result = .success(())
    } catch { result = .failure(error) }
    await server.stop()
    try result.get()
  }
}
