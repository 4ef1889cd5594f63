import Crypto
import Foundation
import KubeAPI
import PKI
import SwiftASN1
import X509
import _CryptoExtras

/// A key that checks service accounts' tokens, and signs them if it is a private one: RSA (RS256) or P-256 (ES256).
/// Source: RFC 7518, sections 3 and 6.
package struct TokenKey: Sendable {
  private enum Material {
    case rsa(_RSA.Signing.PublicKey, _RSA.Signing.PrivateKey?)
    case p256(P256.Signing.PublicKey, P256.Signing.PrivateKey?)
  }

  private let material: Material
  /// The key ID, by which verifiers find the key in the published set: the hash of its DER form, as in Kubernetes.
  let identifier: String

  private init(_ material: Material) {
    self.material = material
    let bytes: Data =
      switch material {
      case .rsa(let key, _): key.derRepresentation
      case .p256(let key, _): key.derRepresentation
      }
    identifier = Base64URL.encode(Data(SHA256.hash(data: bytes)))
  }

  /// The keys of a PEM text: private keys, public keys and those of certificates.
  ///
  /// - Parameter name: what errors call the text.
  /// - Throws: `PKIError` where there is none, or one of another kind.
  package static func all(in pem: String, name: String) throws -> [TokenKey] {
    // OpenSSL writes the curve's name in front of a key.
    let blocks = ((try? PEMDocument.parseMultiple(pemString: pem)) ?? []).filter { $0.discriminator != "EC PARAMETERS" }
    guard !blocks.isEmpty else { throw PKIError("\(name) has no key in PEM") }
    return try blocks.map { block in
      guard let material = material(of: block) else {
        throw PKIError("\(name): its \(block.discriminator) is neither P-256 nor RSA of at least 2048 bits")
      }
      return TokenKey(material)
    }
  }

  private static func material(of block: PEMDocument) -> Material? {
    let text = block.pemString
    if block.discriminator.hasSuffix("PRIVATE KEY") {
      if let key = try? P256.Signing.PrivateKey(pemRepresentation: text) { return .p256(key.publicKey, key) }
      return (try? _RSA.Signing.PrivateKey(pemRepresentation: text)).map { .rsa($0.publicKey, $0) }
    }
    if let certificate = try? Certificate(pemDocument: block) {
      if let key = P256.Signing.PublicKey(certificate.publicKey) { return .p256(key, nil) }
      return _RSA.Signing.PublicKey(certificate.publicKey).map { .rsa($0, nil) }
    }
    if let key = try? P256.Signing.PublicKey(pemRepresentation: text) { return .p256(key, nil) }
    return (try? _RSA.Signing.PublicKey(pemRepresentation: text)).map { .rsa($0, nil) }
  }

  var algorithm: String {
    if case .rsa = material { "RS256" } else { "ES256" }
  }

  var publicPEM: String {
    switch material {
    case .rsa(let key, _): key.pemRepresentation
    case .p256(let key, _): key.pemRepresentation
    }
  }

  var canSign: Bool {
    switch material {
    case .rsa(_, let key): key != nil
    case .p256(_, let key): key != nil
    }
  }

  func signature(for bytes: Data) throws -> Data {
    switch material {
    case .rsa(_, let key?): try key.signature(for: bytes, padding: .insecurePKCS1v1_5).rawRepresentation
    case .p256(_, let key?): try key.signature(for: bytes).rawRepresentation
    default: throw PKIError("a public key can't sign")
    }
  }

  func isValid(_ signature: Data, for bytes: Data) -> Bool {
    switch material {
    case .rsa(let key, _):
      return key.isValidSignature(.init(rawRepresentation: signature), for: bytes, padding: .insecurePKCS1v1_5)
    case .p256(let key, _):
      guard let signature = try? P256.Signing.ECDSASignature(rawRepresentation: signature) else { return false }
      return key.isValidSignature(signature, for: bytes)
    }
  }

  /// The public key as a JSON Web Key. Source: RFC 7517.
  var webKey: Value {
    switch material {
    case .rsa(let key, _):
      let numbers = try? key.getKeyPrimitives()
      return [
        "use": "sig", "kty": "RSA", "kid": Value(identifier), "alg": Value(algorithm),
        "n": Value(Base64URL.encode(numbers?.modulus ?? Data())),
        "e": Value(Base64URL.encode(numbers?.publicExponent ?? Data())),
      ]
    case .p256(let key, _):
      // Both coordinates, of equal length.
      let point = key.rawRepresentation
      return [
        "use": "sig", "kty": "EC", "kid": Value(identifier), "crv": "P-256", "alg": Value(algorithm),
        "x": Value(Base64URL.encode(point.prefix(point.count / 2))),
        "y": Value(Base64URL.encode(point.suffix(point.count / 2))),
      ]
    }
  }
}
