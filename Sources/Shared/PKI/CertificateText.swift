import Crypto
import Foundation
import Primitives
import SwiftASN1
import TextFiles
import X509

/// Helpers for certificates in PEM or DER form.
public enum CertificateText {
  public static func pem(_ certificate: Certificate) throws -> String {
    try certificate.serializeAsPEM().pemString + "\n"
  }

  /// `sha256:` and the digest of the public key of the first certificate in a PEM text: what
  /// `--ca-cert-hash` compares. Source: kubeadm, "Token-based discovery with CA pinning".
  public static func publicKeyHash(_ pem: String) throws -> String {
    do { return try hash(of: try Certificate(pemEncoded: PEM.first("CERTIFICATE", in: pem)).publicKey) } catch {
      throw CertificationError("the CA certificate can't be read", cause: error)
    }
  }

  /// The same hash for a DER certificate, as TLS presents it; nil if the bytes are not a certificate.
  public static func publicKeyHash(der: [UInt8]) -> String? { try? hash(of: Certificate(derEncoded: der).publicKey) }

  private static func hash(of key: Certificate.PublicKey) throws -> String {
    var serializer = DER.Serializer()
    try serializer.serialize(key)
    let digest = SHA256.hash(data: Data(serializer.serializedBytes))
    return "sha256:" + digest.map { String(format: "%02x", $0) }.joined()
  }

  /// The annotation in which a Node publishes the ``selfSignedKeyHash(_:)`` of its serving certificate.
  public static let servingKeyAnnotation = "martlet.io/serving-key"

  /// The hash of the public key of a certificate that is its own issuer; nil for any other.
  public static func selfSignedKeyHash(_ pem: String) -> String? {
    guard let certificate = try? Certificate(pemEncoded: pem), certificate.issuer == certificate.subject else {
      return nil
    }
    return try? hash(of: certificate.publicKey)
  }

  /// Generates a key and a self-signed server certificate, both in PEM.
  public static func selfSigned(
    commonName: String, hosts: [String], seconds: Int
  ) throws -> (certificate: String, key: String) {
    let key = P256.Signing.PrivateKey()
    let name = try DistinguishedName { CommonName(commonName) }
    let certificate = try Certificate(
      version: .v3, serialNumber: Certificate.SerialNumber(), publicKey: Certificate.PublicKey(key.publicKey),
      notValidBefore: Date() - CertificateAuthority.clockSkew, notValidAfter: Date() + TimeInterval(seconds),
      issuer: name, subject: name, signatureAlgorithm: .ecdsaWithSHA256,
      extensions: try Certificate.Extensions {
        Critical(BasicConstraints.notCertificateAuthority)
        Critical(KeyUsage(digitalSignature: true))
        try ExtendedKeyUsage([.serverAuth])
        SubjectAlternativeNames(hosts.map(GeneralName.init(host:)))
      }, issuerPrivateKey: Certificate.PrivateKey(key))
    return (try pem(certificate), key.pemRepresentation + "\n")
  }

  /// The remaining fraction of a certificate's lifetime, from one down to zero. Zero if the certificate doesn't match
  /// the key.
  public static func life(
    certificatePEM: String, keyPEM: String, secondsSinceEpoch: Int64
  ) -> Double {
    let now = Date(timeIntervalSince1970: TimeInterval(secondsSinceEpoch))
    guard let certificate = try? Certificate(pemEncoded: certificatePEM),
      let key = try? P256.Signing.PrivateKey(pemRepresentation: keyPEM),
      certificate.publicKey == Certificate.PublicKey(key.publicKey)
    else { return 0 }
    let whole = certificate.notValidAfter.timeIntervalSince(certificate.notValidBefore)
    let left = certificate.notValidAfter.timeIntervalSince(now)
    return whole > 0 ? max(0, left / whole) : 0
  }

  /// When a certificate becomes valid; nil if the text is not a certificate.
  public static func start(of pem: String) -> Date? { (try? Certificate(pemEncoded: pem))?.notValidBefore }
}

extension GeneralName {
  /// A numeric address, or a name.
  init(host: String) {
    self =
      CertificateAuthority.addressBytes(host).map { .ipAddress(ASN1OctetString(contentBytes: $0[...])) }
      ?? .dnsName(host)
  }
}
