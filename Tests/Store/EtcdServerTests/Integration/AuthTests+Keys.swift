import EtcdProto
import EtcdWire
import Foundation
import HTTP2
import MVCC
import SwiftProtobuf
import TestKit
import Testing

@testable import EtcdServer

extension AuthTests {
  @Test(
    "Each way to sign tokens, with openssl's keys",
    .needs("openssl"),
    arguments: [
      ("RS256", rsa), ("RS512", rsa), ("PS384", rsa),
      ("ES256", "ecparam -name prime256v1 -genkey -noout"),
      ("ES384", "ecparam -name secp384r1 -genkey -noout"),
      ("ES512", "ecparam -name secp521r1 -genkey -noout"), ("EdDSA", "genpkey -algorithm ed25519"),
    ])
  func signatures(method: String, key: String) throws {
    let folder = FileManager.default.temporaryDirectory.appending(path: "jwt-\(UUID())")
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(at: folder) }
    let script =
      "cd \"$0\" && openssl \(key) -out private && openssl pkey -in private -pubout -out public"
      + " && openssl req -x509 -key private -subj /CN=tokens -out certificate"
    try Program(path: "/bin/sh").setUp(["-c", script, folder.path])
    let (secret, open) = (folder.appending(path: "private").path, folder.appending(path: "public").path)
    let certificate = folder.appending(path: "certificate").path
    guard
      case .jwt(let signer) = try AuthTokenSettings(
        flag: "jwt,sign-method=\(method),priv-key=\(secret),pub-key=\(open),ttl=1m"),
      case .jwt(let verifier) = try AuthTokenSettings(
        flag: "jwt,sign-method=\(method),pub-key=\(open)"),
      case .jwt(let certified) = try AuthTokenSettings(
        flag: "jwt,sign-method=\(method),pub-key=\(certificate)")
    else { throw AuthTokenError("not signed ones") }
    let now = Date()
    let token = try #require(signer.sign(user: Array("alice".utf8), revision: 7, now: now))
    let verified = verifier.verify(token, now: now)
    #expect(verified?.caller == AuthCaller(user: Array("alice".utf8), revision: 7))
    #expect(certified.verify(token, now: now)?.caller == verified?.caller)
    #expect(verifier.verify(token, now: now + 61) == nil, "expired")
    var forged = token
    forged[token.count / 2] = forged[token.count / 2] == 65 ? 66 : 65
    #expect(verifier.verify(forged, now: now) == nil, "changed")
    #expect(verifier.sign(user: [], revision: 1, now: now) == nil, "no key to sign with")
  }
}
