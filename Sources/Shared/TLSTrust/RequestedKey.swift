import CX509

/// The public key of a PKCS #10 request.
public struct RequestedKey: Sendable {
  public enum Algorithm: Sendable, Equatable {
    case rsa(bits: Int)
    case ecdsa(bits: Int)
    case ed25519
    case unknown
  }

  public let algorithm: Algorithm
  /// Whether the request is signed with this key, which proves that its author has the private key.
  public let hasSignedRequest: Bool
  private let request: [UInt8]

  /// Nil if the request is malformed.
  public init?(requestDER der: [UInt8]) {
    var key: cx509_key = cx509_key()
    guard cx509_request_key(der, der.count, &key) else { return nil }
    let bits: Int = Int(key.bits)
    algorithm = key.is_rsa ? .rsa(bits: bits) : key.is_ecdsa ? .ecdsa(bits: bits) : key.is_ed25519 ? .ed25519 : .unknown
    (hasSignedRequest, request) = (key.has_signed, der)
  }

  public func isKey(of certificate: ParsedCertificate) -> Bool {
    withExtendedLifetime(certificate) { cx509_has_key_of_request(certificate.handle, request, request.count) }
  }
}
