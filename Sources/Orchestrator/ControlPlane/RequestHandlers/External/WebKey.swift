import Crypto
import Foundation
import KubeAPI
import PKI
import _CryptoExtras

/// A public key of an OpenID provider. Source: RFC 7517; RFC 7518, sections 3 and 6.
package struct WebKey: Sendable {
  /// Neither `none` nor HMAC, with which anybody who knows the public key could sign.
  package static let algorithms: [String] = [
    "RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512",
  ]

  private enum Material {
    case rsa(_RSA.Signing.PublicKey)
    case p256(P256.Signing.PublicKey)
    case p384(P384.Signing.PublicKey)
    case p521(P521.Signing.PublicKey)
  }

  let identifier: String
  private let material: Material

  /// Nil for a key of another type or use, and for RSA below 2048 bits.
  init?(_ key: Value) {
    func number(_ name: String) -> Data { Base64URL.decode((key[name].string ?? "").utf8) ?? Data() }
    let point = number("x") + number("y")
    let found: Material? =
      switch (key["kty"].string, key["crv"].string) {
      case ("RSA", _) where number("n").count >= 256 && !number("e").isEmpty:
        try? .rsa(.init(n: number("n"), e: number("e")))
      case ("EC", "P-256"): try? .p256(.init(rawRepresentation: point))
      case ("EC", "P-384"): try? .p384(.init(rawRepresentation: point))
      case ("EC", "P-521"): try? .p521(.init(rawRepresentation: point))
      default: nil
      }
    guard let found, key["use"] != "enc" else { return nil }
    (identifier, material) = (key["kid"].string ?? "", found)
  }

  func hasSigned(_ token: WebToken) -> Bool {
    guard token.keyIdentifier.isEmpty || token.keyIdentifier == identifier, !token.signature.isEmpty else {
      return false
    }
    let (signature, bytes) = (token.signature, token.signed)
    func isValid(_ key: _RSA.Signing.PublicKey, _ digest: some Digest) -> Bool {
      let padding: _RSA.Signing.Padding = token.algorithm.hasPrefix("PS") ? .PSS : .insecurePKCS1v1_5
      return key.isValidSignature(.init(rawRepresentation: signature), for: digest, padding: padding)
    }
    let verdict: Bool? =
      switch (material, token.algorithm) {
      case (.rsa(let key), "RS256"), (.rsa(let key), "PS256"): isValid(key, SHA256.hash(data: bytes))
      case (.rsa(let key), "RS384"), (.rsa(let key), "PS384"): isValid(key, SHA384.hash(data: bytes))
      case (.rsa(let key), "RS512"), (.rsa(let key), "PS512"): isValid(key, SHA512.hash(data: bytes))
      case (.p256(let key), "ES256"): try? key.isValidSignature(.init(rawRepresentation: signature), for: bytes)
      case (.p384(let key), "ES384"): try? key.isValidSignature(.init(rawRepresentation: signature), for: bytes)
      case (.p521(let key), "ES512"): try? key.isValidSignature(.init(rawRepresentation: signature), for: bytes)
      default: false
      }
    return verdict == true
  }
}

/// The parts of a JSON Web Token, none of them verified.
package struct WebToken: Sendable {
  enum Limits {
    /// Room for a thousand groups.
    static let bytes: Int = 64 << 10
  }

  package let header: Value
  package let claims: Value
  let signature: Data
  let signed: Data

  package init?(_ text: String) {
    guard text.utf8.count <= Limits.bytes, let parts = CompactJWS(Array(text.utf8)),
      let header = try? Value(json: Array(parts.header)), let claims = try? Value(json: Array(parts.claims))
    else { return nil }
    (self.header, self.claims, signature, signed) = (header, claims, parts.signature, parts.signed)
  }

  var algorithm: String { header["alg"].string ?? "" }
  var keyIdentifier: String { header["kid"].string ?? "" }

  /// A claim in seconds since 1970, which some providers write as a string. It is cut off at the year 9999.
  package func time(_ name: String) -> Timestamp? {
    let claim = claims[name]
    guard let seconds = claim.integer.map({ Double($0) }) ?? claim.double ?? claim.string.flatMap({ Double($0) }),
      seconds.isFinite
    else { return nil }
    return Timestamp(secondsSinceEpoch: Int64(min(max(seconds, 0), 253_402_300_799)))
  }
}
