import Crypto
import SwiftASN1
import X509
import _CryptoExtras

/// A new private key for a pod's certificate, with the proof that a PodCertificateRequest carries.
public struct PodKey: Sendable {
  /// The values of a projection's `keyType`.
  public enum Kind: String, Sendable, CaseIterable {
    case rsa3072 = "RSA3072"
    case rsa4096 = "RSA4096"
    case p256 = "ECDSAP256"
    case p384 = "ECDSAP384"
    case p521 = "ECDSAP521"
    case ed25519 = "ED25519"

    /// Whether generating such a key may take seconds.
    public var isSlow: Bool { self == .rsa3072 || self == .rsa4096 }
  }

  /// The key as PKCS #8 in PEM.
  public let pem: String
  /// A PKCS #10 request in DER that has only the public key and its signature. The signer chooses all names.
  public let stubRequest: [UInt8]

  public init(_ kind: Kind) throws {
    let key: Certificate.PrivateKey
    var document: PEMDocument?
    switch kind {
    case .rsa3072, .rsa4096:
      let rsa: _RSA.Signing.PrivateKey = try .init(keySize: kind == .rsa3072 ? .bits3072 : .bits4096)
      key = Certificate.PrivateKey(rsa)
      // `serializeAsPEM` writes RSA keys as PKCS #1.
      document = PEMDocument(type: "PRIVATE KEY", derBytes: Array(rsa.pkcs8DERRepresentation))
    case .p256: key = Certificate.PrivateKey(P256.Signing.PrivateKey())
    case .p384: key = Certificate.PrivateKey(P384.Signing.PrivateKey())
    case .p521: key = Certificate.PrivateKey(P521.Signing.PrivateKey())
    case .ed25519: key = Certificate.PrivateKey(Curve25519.Signing.PrivateKey())
    }
    pem = try (document ?? key.serializeAsPEM()).pemString + "\n"
    stubRequest = try CertificateSigningRequest(
      version: .v1, subject: DistinguishedName(), privateKey: key, attributes: .init()
    ).serializeAsPEM().derBytes
  }
}
