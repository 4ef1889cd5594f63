import Foundation
import SwiftASN1
import TLSTrust
import TextFiles
import X509

/// The text of a `ca.crt`. Its first certificate signs; while a CA is being replaced, a second one is trusted as well.
public struct CABundle: Sendable {
  /// The file next to `ca.crt` that lists the hashes of the cluster's former CAs, one per line. A saved join command
  /// may still use one of these hashes.
  public static let formerFile: String = "ca.former"
  /// The signer under which the cluster publishes its CAs as a ClusterTrustBundle.
  public static let servingSigner: String = "kubernetes.io/kube-apiserver-serving"
  private static let mostFormer: Int = 1_024
  private static let algorithms: [Certificate.SignatureAlgorithm] = [
    .ecdsaWithSHA256, .sha256WithRSAEncryption, .ed25519,
  ]

  private let pem: String

  public init(_ pem: String) { self.pem = pem }

  /// The bundle's certificates, skipping any that can't be parsed.
  public var certificates: [Certificate] {
    PEM.all("CERTIFICATE", in: pem).compactMap { try? Certificate(pemEncoded: $0) }
  }

  /// The PEM blocks that a ClusterTrustBundle accepts: the certificates of CAs, each once.
  public var trustAnchors: [String] {
    var seen: Set<String> = []
    return PEM.all("CERTIFICATE", in: pem).filter { text in
      guard let block = try? PEMDocument(pemString: text), block.discriminator == "CERTIFICATE" else { return false }
      return ParsedCertificate(der: block.derBytes)?.isCA == true && seen.insert(text).inserted
    }
  }

  /// Whether a `--ca-cert-hash` is that of this CA, or of one that it has replaced in the data directory.
  public func hasOrHad(hash: String, directory: String) -> Bool {
    let former = try? TextFile.read("\(directory)/pki/\(Self.formerFile)")
    return addingHash(to: former).split(separator: "\n").contains { $0 == hash.lowercased() }
  }

  /// The text of ``formerFile`` with this CA in it.
  public func addingHash(to former: String?) -> String {
    var lines = (former ?? "").split(whereSeparator: \.isNewline).map(String.init)
    if let own = try? CertificateText.publicKeyHash(pem), !lines.contains(own) { lines.append(own) }
    return lines.suffix(Self.mostFormer).map { $0 + "\n" }.joined()
  }

  /// Signs a message. It must begin with text that says what it is for, so that it can't pass for a certificate.
  public static func signature(of message: String, by authority: CertificateAuthority) throws -> [UInt8] {
    for algorithm in algorithms {
      if let signature = try? authority.key.sign(bytes: Array(message.utf8), signatureAlgorithm: algorithm) {
        return signature.rawRepresentation
      }
    }
    throw CertificationError("the CA key is neither an ECDSA, an RSA nor an Ed25519 key")
  }

  /// Whether one of the bundle's CAs has signed a message.
  public func verifies(_ signature: [UInt8], of message: String) -> Bool {
    certificates.contains { certificate in
      Self.algorithms.contains {
        certificate.publicKey.isValidSignature(signature, for: Array(message.utf8), signatureAlgorithm: $0)
      }
    }
  }

  /// The bundle with a later expiry date for its first CA. The CA's key, name and start date are unchanged, so the
  /// certificates that it has signed stay valid.
  public func extended(to end: Date, keyPEM: String) throws -> String {
    let authority = try CertificateAuthority(certificatePEM: pem, keyPEM: keyPEM)
    let old = authority.certificate
    guard old.issuer == old.subject else {
      throw CertificationError("it is an intermediate CA: have \(old.issuer) sign it again")
    }
    let new = try Certificate(
      version: old.version, serialNumber: Certificate.SerialNumber(), publicKey: old.publicKey,
      notValidBefore: old.notValidBefore, notValidAfter: max(end, old.notValidAfter), issuer: old.issuer,
      subject: old.subject, extensions: old.extensions, issuerPrivateKey: authority.key)
    return try CertificateText.pem(new) + PEM.all("CERTIFICATE", in: pem).dropFirst().joined()
  }
}
