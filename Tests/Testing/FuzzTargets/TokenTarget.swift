import EtcdServer
import Foundation
import MVCC
import Primitives

/// A token names nobody but whom one was signed for; and claims, whoever signed them, are read without a fault.
func fuzzToken(_ bytes: [UInt8]) {
  if let (caller, expires) = tokens.verify(bytes, now: signedAt) {
    invariant(signedUsers.contains(String(decoding: caller.user, as: UTF8.self)), "a token that nobody signed is taken")
    invariant(expires > signedAt, "a token is good that has expired")
  }
  if let (_, expires) = JSONWebTokens.caller(inClaims: Data(bytes), now: signedAt) {
    invariant(expires > signedAt, "claims are good that have expired")
  }
}

func tokenSeeds() -> [[UInt8]] {
  let signed = signedUsers.compactMap { tokens.sign(user: Array($0.utf8), revision: 7, now: signedAt) }
  let claims = [
    #"{"username":"alice","revision":7,"exp":1e10}"#, #"{"username":"","revision":-1,"exp":9999999999,"iat":[{}]}"#,
  ]
  return signed + claims.map { Array($0.utf8) }
}

private let signedAt = Date(timeIntervalSince1970: 1_800_000_000)
private let signedUsers = ["alice", "", "jürgen \"the\" root"]

/// Keys come from files alone.
private let tokens: JSONWebTokens = {
  let file = FileManager.default.temporaryDirectory.appending(path: "martlet-fuzz-\(UUID())")
  defer { try? FileManager.default.removeItem(at: file) }
  do {
    try Data("a secret of thirty-two bytes or so".utf8).write(to: file)
    let settings = try AuthTokenSettings(flag: "jwt,sign-method=HS256,priv-key=\(file.path),ttl=1h")
    if case .jwt(let tokens) = settings { return tokens }
  } catch { invariantFailure("no key for tokens: \(error)") }
  invariantFailure("not the tokens that were asked for")
}()
