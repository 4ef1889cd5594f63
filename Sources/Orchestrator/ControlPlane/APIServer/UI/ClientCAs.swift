import PKI
import SwiftASN1
import TextFiles
import X509

/// The CAs whose client certificates the server accepts. A web session ends with the CA of its certificate.
struct ClientCAs: Sendable {
  /// By the hash of the public key, which outlasts a renewal.
  private var certificates: [String: Certificate] = [:]

  init(pem: String) {
    for text in PEM.all("CERTIFICATE", in: pem) {
      guard let hash = try? CertificateText.publicKeyHash(text) else { continue }
      certificates[hash] = try? Certificate(pemEncoded: text)
    }
  }

  /// The hashes of the CAs that a verified certificate may depend on: its issuer, or all if an intermediate CA is that.
  func possibleIssuers(of der: [UInt8]) -> [String] {
    guard let leaf = try? Certificate(derEncoded: der),
      let issuer = certificates.first(where: { $0.value.publicKey.isValidSignature(leaf.signature, for: leaf) })
    else { return certificates.keys.sorted() }
    return [issuer.key]
  }

  func contains(_ hashes: [String]) -> Bool { hashes.allSatisfy { certificates[$0] != nil } }
}
